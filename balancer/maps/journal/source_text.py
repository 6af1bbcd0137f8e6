"""The text of the user's modules, as a journal compares it. Nothing here imports a module."""

import ast
import hashlib
import os
import re
import sys
from collections.abc import Iterator
from contextlib import suppress
from functools import lru_cache
from importlib.machinery import PathFinder
from importlib.util import find_spec, resolve_name
from pathlib import Path
from typing import NamedTuple

from balancer.system.own_modules import MAIN_NAMES, variables_of
from balancer.system.used_names import asks_for_name

REST = ""
"""The name of the part of a module that is outside its functions and classes."""
_STANDARD_FOLDERS = (
    os.path.dirname(os.__file__),
    os.path.join(sys.base_exec_prefix, "lib", "python"),
)
_DEFINITIONS = ast.FunctionDef, ast.AsyncFunctionDef, ast.ClassDef
_MAIN_GUARDS = "__name__ == '__main__'", "'__main__' == __name__"
_VALUE_OF_ONE_RUN = re.compile(
    r"(\w*\.?Path\()?([\w.]+\.)?"
    r"((time|monotonic|perf_counter)(_ns)?\(|(now|mkdtemp|TemporaryDirectory)\([^()]*)\)\)?"
)


class Text(NamedTuple):
    """A module or a cell, without its comments, its layout and its main block."""

    parts: dict[str, str]
    """The digest of each function and class at the top level, and of the ``REST``."""
    imports: dict[str, list[str]]
    """The modules that each part may import."""
    has_guard: bool
    is_of_one_run: dict[str, bool]
    """Whether each global is assigned only a reading of a clock, or a temporary folder."""


@lru_cache(256)
def text_of(source: bytes, package: str) -> Text:
    """Return the text of a module of this package."""
    try:
        return _text_of(ast.parse(source), package)
    except SyntaxError, ValueError, RecursionError:  # such as a compiled extension
        return Text({REST: _digest(source)}, {}, True, {})


def _text_of(tree: ast.Module, package: str) -> Text:
    has_guard = asks_for_name(tree)
    is_of_one_run: dict[str, bool] = {}
    for name, is_so in _assignments_in(tree):
        is_of_one_run[name] = is_of_one_run.get(name, True) and is_so
    lines: dict[str, list[str]] = {REST: []}
    imports: dict[str, list[str]] = {}
    for statement in tree.body:
        for node in _outside_main_block(statement):
            name = node.name if isinstance(node, _DEFINITIONS) else REST
            lines.setdefault(name, []).append(ast.unparse(node))
            imports.setdefault(name, []).extend(_imports_in(node, package))
            if getattr(node, "decorator_list", None):  # A decorator may register a new function.
                lines[REST].append(name)
    parts = {name: _digest(ascii(part).encode()) for name, part in lines.items()}
    return Text(parts, imports, has_guard, is_of_one_run)


def _digest(data: bytes) -> str:
    return hashlib.blake2b(data, digest_size=16).hexdigest()


def _outside_main_block(statement: ast.stmt) -> list[ast.stmt]:
    if isinstance(statement, ast.If) and ast.unparse(statement.test) in _MAIN_GUARDS:
        return statement.orelse
    return [statement]


def _assignments_in(node: ast.AST) -> Iterator[tuple[str, bool]]:
    """Yield the name in each assignment to a global, and whether it gets a value of one run."""
    match node:
        case (
            ast.Assign([ast.Name(name)], value)
            | ast.AnnAssign(ast.Name(name), value=ast.expr() as value)
            | ast.withitem(value, ast.Name(name))
        ):
            yield name, bool(_VALUE_OF_ONE_RUN.fullmatch(ast.unparse(value)))
        case ast.Assign([ast.Tuple(targets)], ast.Tuple(values)) if len(targets) == len(values):
            for target, value in zip(targets, values, strict=True):
                yield from _assignments_in(ast.Assign([target], value))
        case ast.Name(name, ast.Store()):
            yield name, False
        case ast.FunctionDef() | ast.AsyncFunctionDef() | ast.ClassDef():
            declared = (one for one in ast.walk(node) if isinstance(one, ast.Global))
            yield from ((name, False) for one in declared for name in one.names)
        case _:
            for child in ast.iter_child_nodes(node):
                yield from _assignments_in(child)


def _imports_in(statement: ast.AST, package: str) -> Iterator[str]:
    for node in ast.walk(statement):
        if isinstance(node, ast.Import):
            yield from (one.name for one in node.names)
        elif isinstance(node, ast.ImportFrom):
            with suppress(ImportError):  # A relative import may lead nowhere.
                base = resolve_name("." * node.level + (node.module or ""), package)
                yield from (f"{base}.{one.name}" for one in node.names)


# --- which files are the user's -------------------------------------------------------------------


def file_of(module: str) -> str:
    """Return the file that ``import module`` reads, or "" if there is none."""
    if module in sys.modules:
        return str(variables_of(sys.modules[module]).get("__file__") or "")
    top, *inner = module.split(".")
    with suppress(ImportError, ValueError, KeyError):
        spec = find_spec(top)
        for name in inner:
            folders = spec and spec.submodule_search_locations
            spec = PathFinder.find_spec(name, [*(folders or ())])
        if spec and spec.has_location:
            return spec.origin or ""
    return ""


def is_users(module: str) -> bool:
    """Return True unless a module is a library's, also one of ``pip install --target``."""
    if module in MAIN_NAMES or not module:
        return True
    top = module.partition(".")[0]
    file = file_of(top) or file_of(module)
    folder = re.sub(rf"(.*)/{re.escape(top)}[/.].*", r"\1", file)
    if not file:
        return top not in sys.stdlib_module_names
    is_installed = "-packages/" in file or top == "balancer" or top.lower() in _installed_in(folder)
    return not (is_installed or is_standard(file))


def is_standard(file: str) -> bool:
    """Return True for a file of the standard library. A user's module may have such a name, too."""
    return file.startswith(_STANDARD_FOLDERS) and "-packages/" not in file


@lru_cache(256)
def _installed_in(folder: str) -> set[str]:
    """Return the names of the distributions in a folder, and of their top-level modules."""
    lines = [one.name for one in Path(folder).glob("*.dist-info")]
    for record in Path(folder).glob("*.dist-info/RECORD"):
        lines += record.read_text(errors="replace").splitlines()
    return {re.split(r"[-/.]", line, maxsplit=1)[0].lower() for line in lines}
