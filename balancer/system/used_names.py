"""Find the names that the user's functions, classes and scripts use."""

import ast
import dis
from collections.abc import Iterator
from contextlib import suppress
from functools import lru_cache
from types import CodeType, FunctionType
from typing import Any, cast


def data_of(kind: type) -> dict[str, Any]:
    """Return the attributes of a class, except its methods, its other descriptors and those that
    Python keeps there."""
    found = [one for one in [*vars(kind).items()] if not one[0].startswith(("__", "_abc_"))]
    return {name: value for name, value in found if not hasattr(type(value), "__get__")}


def variables_in(function: FunctionType) -> dict[str, Any]:
    """Return the defaults of a function and the variables of its closure, by name."""
    code = function.__code__
    parameters = reversed(code.co_varnames[: code.co_argcount])
    found = dict(zip(parameters, reversed(function.__defaults__ or ()), strict=False))
    for name, cell in zip(code.co_freevars, function.__closure__ or (), strict=True):
        with suppress(ValueError):  # It has no value yet.
            found[name] = cell.cell_contents
    return found | (function.__kwdefaults__ or {})


def instructions_in(code: CodeType) -> Iterator[dis.Instruction]:
    """Yield the instructions of a function, and of the functions inside it."""
    yield from dis.get_instructions(code)
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from instructions_in(constant)


def steps_on_globals(code: CodeType) -> Iterator[dis.Instruction]:
    return (one for one in instructions_in(code) if one.opname.endswith("_GLOBAL"))


@lru_cache(1024)
def globals_in(code: CodeType) -> frozenset[str]:
    return frozenset(step.argval for step in steps_on_globals(code))


def names_in(code: CodeType) -> Iterator[str]:
    """Yield the names of the globals and attributes that a function uses."""
    yield from code.co_names
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from names_in(constant)


def asks_for_name(tree: ast.AST) -> bool:
    """Return True if the code compares ``__name__`` with something, or branches on it."""
    asking = (one for one in ast.walk(tree) if isinstance(one, ast.Compare | ast.If | ast.Match))
    questions = (getattr(one, "test", None) or getattr(one, "subject", one) for one in asking)
    parts = (part for question in questions for part in ast.walk(cast(ast.AST, question)))
    return any(isinstance(part, ast.Name) and part.id == "__name__" for part in parts)
