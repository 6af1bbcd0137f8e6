"""Only one module reads signatures and annotations, because they may have undefined names."""

import ast

import pytest

from tests.system.style.product_sources import SOURCES, tree_of

pytestmark = pytest.mark.style

READER = "balancer.worker.loading.annotations"
READING_NAMES = {
    *("__annotations__", "__annotate__", "__value__", "evaluate_value", "annotationlib"),
    *("get_type_hints", "get_annotations", "getfullargspec", "getcallargs", "from_callable"),
}
OTHER_USES = {
    ("balancer.client.call", "CallOptions.__annotations__"),
    ("balancer.client.remote_function", "FunctionOptions.__annotations__"),
    ("balancer.executor.pickles.value_pickler", "alias.__value__"),
    ("balancer.executor.on_dask.task", "dask.get_annotations"),
    ("balancer.worker.contract.validation", "stand_in.__annotations__"),
    ("balancer.worker.loading.handler_import", "function.__annotate__"),
    ("balancer.worker.loading.handler_import", "function.__annotations__"),
}
"""The uses that read no annotation of a user's code. The pickler copies an alias as it is, wherever
it stands, and must not replace the aliases inside it. ``is_bare`` only looks whether a function has
annotations, and evaluates none."""


def reading_uses(tree):
    for node in ast.walk(tree):
        match node:
            case ast.Attribute(attr=name) | ast.alias(name=name) | ast.Constant(value=name) if (
                name in READING_NAMES
            ):
                yield ast.unparse(node)
            case ast.Attribute(value=ast.Name(id="inspect"), attr="signature"):
                yield ast.unparse(node)
            case ast.Call(func=ast.Attribute(attr="signature")):
                yield ast.unparse(node)
            case ast.ImportFrom(module="annotationlib"):
                yield ast.unparse(node)
            case ast.ImportFrom(module="inspect") if "signature" in {n.name for n in node.names}:
                yield ast.unparse(node)


def test_no_other_module_reads_signatures_or_annotations():
    found = {(one, use) for one in SOURCES.keys() - {READER} for use in reading_uses(tree_of(one))}
    assert found == OTHER_USES, f"use the functions of {READER}"


@pytest.mark.parametrize(
    "code",
    [
        "map(inspect.signature, calls)",
        "import inspect as other; other.signature(call)",
        "from inspect import signature as read",
        "Signature.from_callable(call)",
        "from typing import get_type_hints",
        "from annotationlib import Format",
        "getattr(call, '__annotations__')",
        "alias.__value__",
    ],
)
def test_each_way_to_read_them_is_found(code):
    assert any(reading_uses(ast.parse(code)))
