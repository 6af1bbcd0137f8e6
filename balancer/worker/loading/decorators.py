"""Find out whether a decorator passes its arguments on unchanged, or may add or change some.

The worker can rely on the signature of a decorated function only in the first case. The wrappers of
both kinds of decorator take ``*args``, and ``functools.wraps`` gives both the signature of the
function inside. So only their source code shows the difference.
"""

import ast
import inspect
from contextlib import suppress
from functools import cache
from types import CodeType, FunctionType
from typing import Any

_CACHED_FUNCTION = type(cache(len))
_READING_METHODS = ("get", "items", "keys", "values", "copy")
_WRITERS = (
    "print",
    "repr",
    "str",
    "format",
    "log",
    "debug",
    "info",
    "warning",
    "error",
    "exception",
)
"""The usual names of the functions that only write a value to a text or a log."""


def passes_arguments_on(wrapper: Any, *, is_trusted: bool) -> bool:
    """Return True if a decorator's wrapper calls the function inside with exactly the arguments
    that it gets. With ``is_trusted`` the source is not read, and any wrapper with ``*args`` counts.
    """
    if isinstance(wrapper, _CACHED_FUNCTION):
        return True
    is_function = isinstance(wrapper, FunctionType)
    function = wrapper if is_function else inspect.getattr_static(type(wrapper), "__call__", None)
    if not isinstance(function, FunctionType):
        return is_trusted
    code = function.__code__
    if not code.co_flags & inspect.CO_VARARGS:
        return False
    if is_trusted:
        return True
    callees = _names_of_wrapped(wrapper, function)
    return _source_passes_on(code, callees, skipped=0 if is_function else 1)


def _names_of_wrapped(wrapper: Any, function: FunctionType) -> list[str]:
    """Return the expressions by which the wrapper's code can refer to the wrapped function:
    variables of its closure, and attributes such as ``self.function``."""
    code = function.__code__
    values = {
        f"{own}.{name}": value
        for own in code.co_varnames[:1]
        for name, value in vars(wrapper).items()
    }
    for name, cell in zip(code.co_freevars, function.__closure__ or (), strict=True):
        with suppress(ValueError):  # the closure variable has no value yet
            values[name] = cell.cell_contents
    return [name for name, one in values.items() if one is wrapper.__wrapped__]


def _source_passes_on(code: CodeType, callees: list[str], skipped: int) -> bool:
    """Return True if the wrapper's source shows that every call of one of the ``callees`` gets the
    wrapper's own arguments unchanged. The first ``skipped`` parameters, such as ``self``, need not
    be passed on."""
    try:
        source = inspect.getsource(code)
        tree = ast.parse(f"if True:\n{source}" if source[0].isspace() else source)
    except OSError, SyntaxError:
        return False
    names, items, keywords = inspect.getargs(code)
    own = [*names[skipped : code.co_argcount], f"*{items}", *([f"**{keywords}"] * bool(keywords))]
    nodes = [*ast.walk(tree)]
    calls = [
        [*map(ast.unparse, [*node.args, *node.keywords])]
        for node in nodes
        if isinstance(node, ast.Call) and ast.unparse(node.func) in callees
    ]
    is_changed = any(_changes(node, (items, keywords)) for node in nodes)
    return bool(calls) and all(call == own for call in calls) and not is_changed


def _changes(node: ast.AST, names: tuple[str | None, ...]) -> bool:
    """Return True if this node of the source may change the wrapper's ``*args`` or ``**kwargs``.
    ``names`` are the names of these two parameters."""
    match node:
        case ast.Name(id=name, ctx=ast.Store()) | ast.Subscript(ast.Name(name), ctx=ast.Store()):
            return name in names
        case ast.Attribute(ast.Name(name), method):
            return name in names and method not in _READING_METHODS
        # If the dict ``kwargs`` is passed to another function, that function may add to it.
        case ast.Call(function, items, keywords):
            if ast.unparse(function).rpartition(".")[2] in _WRITERS:
                return False
            passed = [*items, *(one.value for one in keywords if one.arg)]
            return any(isinstance(one, ast.Name) and one.id == names[-1] for one in passed)
    return False
