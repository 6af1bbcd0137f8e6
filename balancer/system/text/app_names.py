"""Split the name of a web application, such as ``main:create_app("production")``."""

from typing import Any, NamedTuple
lazy import ast


class FactoryCall(NamedTuple):
    """The arguments for a factory: the function that creates the web application."""

    arguments: tuple[Any, ...]
    keywords: dict[str, Any]


def without_arguments(spec: str) -> str:
    """Return only the ``module:attribute`` of an application's name. Pool names and messages use
    this form, because the arguments of a factory may contain secrets."""
    return spec.partition("(")[0].rstrip()


def split_app(spec: str) -> tuple[str, FactoryCall | None]:
    """Split an application's name into ``module:attribute`` and the arguments for its factory. The
    second part is None if the name has no parentheses.

    Raise ValueError unless all arguments are literals. The error message does not quote the
    arguments, because they may contain secrets.
    """
    name, (_, parenthesis, rest) = without_arguments(spec), spec.partition("(")
    try:
        return name, _read_call(f"factory({rest}") if parenthesis else None
    except SyntaxError, ValueError, TypeError, RecursionError, MemoryError:
        raise ValueError(
            f"the arguments of {name!r} must be Python literals; write it like "
            f"'{name}(\"production\", debug=True)', with both kinds of quotes"
        ) from None


def _read_call(source: str) -> FactoryCall:
    match ast.parse(source, mode="eval").body:
        case ast.Call(ast.Name(), arguments, pairs):
            keywords = {pair.arg: ast.literal_eval(pair.value) for pair in pairs if pair.arg}
            if len(keywords) == len(pairs):  # no keyword is repeated, and there is no **mapping
                return FactoryCall(tuple(map(ast.literal_eval, arguments)), keywords)
    raise ValueError("not one call")
