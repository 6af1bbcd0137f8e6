"""Modules that are named in strings. No import fails if such a name stays behind after a move."""

import ast
import re

import pytest

import balancer
from tests.support.checkout import files_of_a_clone
from tests.system.style.product_sources import LOADS_NEITHER, SOURCES, tree_of

pytestmark = pytest.mark.style

DOTTED_NAME = re.compile(r"(?<![\w./-])balancer(?:\.\w+)+")
FILE_NAME = re.compile(r"``([\w/]+\.py)\b")
FILES_OF_USERS = {"workers.py"}


def found_in_strings(pattern):
    """Return each match in the product's strings and docstrings, with the module that has it."""
    return {
        (module, found)
        for module in SOURCES
        for node in ast.walk(tree_of(module))
        if isinstance(node, ast.Constant) and isinstance(node.value, str)
        for found in pattern.findall(node.value)
    }


def exists(name):
    """Return True for a module, and for a public name such as ``balancer.errors.BadRequest``."""
    module, _, member = name.rpartition(".")
    if name in SOURCES or module not in SOURCES:
        return name in SOURCES
    if module == "balancer":
        return member in balancer.__all__
    definitions = ast.ClassDef | ast.FunctionDef
    return any(isinstance(one, definitions) and one.name == member for one in tree_of(module).body)


def test_each_module_that_a_string_names_exists():
    names = found_in_strings(DOTTED_NAME)
    assert names
    assert [(module, name) for module, name in sorted(names) if not exists(name)] == []


def test_each_file_that_a_docstring_names_exists():
    names = found_in_strings(FILE_NAME)
    assert names
    files = [f"/{path.as_posix()}" for path in files_of_a_clone()]
    assert [
        (module, name)
        for module, name in sorted(names)
        if name not in FILES_OF_USERS and not any(file.endswith(f"/{name}") for file in files)
    ] == []


def test_each_public_name_is_in_the_module_from_which_it_is_loaded():
    assert [name for name in balancer.__all__ if not hasattr(balancer, name)] == []


def test_each_module_that_a_process_must_not_load_exists():
    names = DOTTED_NAME.findall(" ".join(LOADS_NEITHER.values()))
    assert [name for name in names if name not in SOURCES] == []
