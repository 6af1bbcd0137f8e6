"""The table of the limits that system tests raise agrees with the product."""

import ast

import pytest

from tests.support.timing.patience.sitecustomize import LIMITS
from tests.system.style.product_sources import SOURCES, tree_of

pytestmark = pytest.mark.style


def test_each_module_that_imports_a_limit_by_name_has_a_row_for_it():
    """The process of the test has imported the product before, so its copy would stay real."""
    rows = {(f"balancer.{module}", name) for module, limits in LIMITS.items() for name in limits}
    copies = {
        (module, alias.name)
        for module in SOURCES
        if not module.endswith("__main__")
        for node in ast.walk(tree_of(module))
        if isinstance(node, ast.ImportFrom)
        for alias in node.names
        if (node.module, alias.name) in rows
    }
    assert copies
    assert copies - rows == set()


def test_no_row_is_for_the_main_module_of_a_process():
    """``runpy`` executes such a module without importing it, so its limits would stay real."""
    texts = {module: SOURCES[f"balancer.{module}"].read_text("utf-8") for module in LIMITS}
    assert [module for module, text in texts.items() if '__name__ == "__main__"' in text] == []
