"""The table of the limits that system tests raise agrees with the product."""

import ast

import pytest

from tests.support.processes import PROJECT
from tests.support.timing.patience.sitecustomize import LIMITS
from tests.system.style.product_sources import SOURCES, tree_of

pytestmark = pytest.mark.style

ROWS = {(f"balancer.{module}", name) for module, limits in LIMITS.items() for name in limits}


def test_each_module_that_imports_a_limit_by_name_has_a_row_for_it():
    """The process of the test has imported the product before, so its copy would stay real."""
    copies = {
        (module, alias.name)
        for module in SOURCES
        if not module.endswith("__main__")
        for node in ast.walk(tree_of(module))
        if isinstance(node, ast.ImportFrom)
        for alias in node.names
        if (node.module, alias.name) in ROWS
    }
    assert copies
    assert copies - ROWS == set()


def unmarked_users_of_limits(file):
    """Yield the tests that lack the marker ``real_limits``, but use an imported limit of the table:
    directly, or through a function or constant of their file."""
    tree = ast.parse(file.read_bytes())
    limited = {
        alias.asname or alias.name
        for node in ast.walk(tree)
        if isinstance(node, ast.ImportFrom)
        for alias in node.names
        if (node.module, alias.name) in ROWS
    }
    for node in tree.body if limited else ():
        name = (
            ast.unparse(node.targets[0])
            if isinstance(node, ast.Assign)
            else getattr(node, "name", "")
        )
        is_marked = "mark.real_limits" in ast.unparse(node)
        if name == "pytestmark" and is_marked:
            return
        if limited & {one.id for one in ast.walk(node) if isinstance(one, ast.Name)}:
            limited.add(name)
            if name.startswith("test_") and not is_marked:
                yield f"{file.name}::{name}"


def test_a_test_that_uses_a_limit_of_the_table_has_the_real_limits():
    """Otherwise it would wait past the real limit, and never reach the raised one."""
    files = {*PROJECT.glob("tests/**/test_*.py")} - {*PROJECT.glob("tests/unit/**/*.py")}
    assert files
    assert [test for file in sorted(files) for test in unmarked_users_of_limits(file)] == []


def test_no_row_is_for_the_main_module_of_a_process():
    """``runpy`` executes such a module without importing it, so its limits would stay real."""
    texts = {module: SOURCES[f"balancer.{module}"].read_text("utf-8") for module in LIMITS}
    assert [module for module, text in texts.items() if '__name__ == "__main__"' in text] == []
