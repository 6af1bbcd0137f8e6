"""Read what a handler says of itself: its docstring and its annotations.

The source is parsed, never imported: the code of users runs in workers only.
"""

import ast
import sys
from collections.abc import Iterator, Mapping, Sequence
from functools import lru_cache
from pathlib import Path
from typing import Any, NamedTuple

Schema = Mapping[str, Any]
"""A JSON schema. An empty one allows any value."""
ANY_VALUE: Schema = {}

Function = ast.FunctionDef | ast.AsyncFunctionDef

_TYPES: Mapping[str, Schema] = {
    "str": {"type": "string"},
    "int": {"type": "integer"},
    "float": {"type": "number"},
    "bool": {"type": "boolean"},
    "None": {"type": "null"},
    "dict": {"type": "object"},
    "list": {"type": "array"},
    "tuple": {"type": "array"},
}


class Description(NamedTuple):
    text: str = ""
    """The docstring; empty if there is none."""
    request: Schema = ANY_VALUE
    answer: Schema = ANY_VALUE
    has_pieces: bool = False
    """True if the handler uses ``yield``. The answer is then a list."""


def describe(handler: str | None, method: str, import_path: Sequence[str]) -> Description:
    """Return what is known of the handler ``module:attribute``, or of this method if it is a class
    with a method for each route. What cannot be found is left empty."""
    if handler is None:
        return Description()
    module, _, attribute = handler.partition(":")
    found: ast.AST | None = _parse_module(module, tuple(import_path))
    for name in attribute.split("."):
        found = _member(found, name)
    if isinstance(found, ast.ClassDef):
        return _describe_class(found, method)
    return _describe_function(found) if isinstance(found, Function) else Description()


def _describe_class(found: ast.ClassDef, method: str) -> Description:
    class_text = ast.get_docstring(found) or ""
    if isinstance(batch := _member(found, "batch"), Function):
        described = _describe_function(batch)
        lists = described.request, described.answer
        return Description(
            described.text or class_text, *(one.get("items", ANY_VALUE) for one in lists)
        )
    if isinstance(call := _member(found, "__call__"), Function):
        described = _describe_function(call)
        return described._replace(text=described.text or class_text)
    named = _member(found, method)
    return _describe_function(named) if isinstance(named, Function) else Description(class_text)


def _describe_function(found: Function) -> Description:
    parameters = [one for one in found.args.posonlyargs + found.args.args if one.arg != "self"]
    request = _schema(parameters[0].annotation) if parameters else {}
    text = ast.get_docstring(found) or ""
    if _yields(found):
        return Description(text, request, _schema_of_pieces(found.returns), has_pieces=True)
    return Description(text, request, _schema(found.returns))


def _yields(node: ast.AST) -> bool:
    """Return True if a function has a ``yield`` of its own, not only in a function within it."""
    return any(
        isinstance(child, ast.Yield | ast.YieldFrom)
        or (not isinstance(child, Function | ast.Lambda) and _yields(child))
        for child in ast.iter_child_nodes(node)
    )


def _schema_of_pieces(annotation: ast.expr | None) -> Schema:
    """Return the schema for the list of all pieces, for an annotation like ``Iterator[int]``."""
    match annotation:
        case ast.Subscript(slice=ast.Tuple(elts=[item, *_])) | ast.Subscript(slice=item):
            return {"type": "array", "items": _schema(item)}
    return _TYPES["list"]


def _schema(annotation: ast.expr | None) -> Schema:
    """Return the schema for the annotation if it is made of built-in types, else an empty one."""
    match annotation:
        case ast.Constant(value=None):
            return _TYPES["None"]
        case ast.Name(id=name):
            return _TYPES.get(name, {})
        case ast.BinOp(left=left, op=ast.BitOr(), right=right):
            return {"anyOf": [_schema(left), _schema(right)]}
        case ast.Subscript(value=ast.Name(id="list"), slice=item):
            return {"type": "array", "items": _schema(item)}
        case ast.Subscript(value=ast.Name(id="dict"), slice=ast.Tuple(elts=[_, item])):
            return {"type": "object", "additionalProperties": _schema(item)}
        case ast.Subscript(value=ast.Name(id=name)):
            return _TYPES.get(name, {})
    return {}


def _member(found: ast.AST | None, name: str) -> ast.AST | None:
    body = getattr(found, "body", ())
    named = [one for one in body if isinstance(one, Function | ast.ClassDef) and one.name == name]
    return named[-1] if named else None


def _parse_module(module: str, import_path: tuple[str, ...]) -> ast.Module | None:
    for file in _files_of(module, import_path):
        try:
            return _parse(file, file.stat().st_mtime_ns)
        except OSError:
            continue
        except (SyntaxError, ValueError, RecursionError):
            return None
    return None


def _files_of(module: str, import_path: tuple[str, ...]) -> Iterator[Path]:
    """Yield the places in which the source of a module may be."""
    for folder in (*(import_path or (".",)), *sys.path):
        path = Path(folder, *module.split("."))
        yield path.with_suffix(".py")
        yield path / "__init__.py"


@lru_cache(maxsize=64)
def _parse(file: Path, _changed_ns: int) -> ast.Module:
    return ast.parse(file.read_bytes())
