"""Only one module reads the frames of other threads, because that can crash Python 3.11."""

import ast

import pytest

from tests.system.style.product_sources import SOURCES, tree_of

pytestmark = pytest.mark.style

READER = "balancer.system.process.threads.stacks"
UNSAFE = {"_current_frames", "_current_exceptions", "f_back", "f_locals"}
WALK_BY_F_BACK = {"walk_stack", "extract_stack", "format_stack", "print_stack", "getouterframes"}
OWN_FRAMES = {("balancer.executor.worker_process", "f_locals")}
"""The uses that read a traceback of the calling thread."""


def name_in(node):
    match node:
        case ast.Attribute(attr=name) | ast.Name(id=name) | ast.alias(name=name):
            return name
        case ast.Constant(value=str(name)):
            return name


def unsafe_uses(tree):
    for node in ast.walk(tree):
        if name_in(node) in UNSAFE:
            yield name_in(node)
        elif isinstance(node, ast.Call) and name_in(node.func) in WALK_BY_F_BACK:
            given = [*node.args, *node.keywords][:1]
            if not all(ast.unparse(one).startswith(("None", "sys._getframe(")) for one in given):
                yield name_in(node.func)


def test_no_other_module_reads_the_frames_of_other_threads():
    found = {(one, use) for one in SOURCES.keys() - {READER} for use in unsafe_uses(tree_of(one))}
    assert found == OWN_FRAMES, f"use the functions of {READER}"


@pytest.mark.parametrize(
    "code",
    [
        "sys._current_frames()",
        "from sys import _current_frames as frames",
        "getattr(frame, 'f_back')",
        "stack[0].f_locals",
        "traceback.extract_stack(stack[0])",
        "format_stack(f=stack[0])",
    ],
)
def test_each_way_to_read_them_is_found(code):
    assert any(unsafe_uses(ast.parse(code)))
