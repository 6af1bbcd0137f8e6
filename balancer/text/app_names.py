"""Split the name of a web application, such as ``main:create_app("production")``."""

from typing import Any, NamedTuple


class FactoryCall(NamedTuple):
    """What a factory is called with."""

    arguments: tuple[Any, ...]
    keywords: dict[str, Any]


def without_arguments(spec: str) -> str:
    """Return ``module:attribute``. Names and messages use this, as arguments may be secret."""
    return spec.partition("(")[0].rstrip()


def split_app(spec: str) -> tuple[str, FactoryCall | None]:
    """Return ``module:attribute``, and what to call it with; None if there are no parentheses.

    Raise ValueError unless all arguments are literals. Its text has none of them.
    """
    name, (_, parenthesis, rest) = without_arguments(spec), spec.partition("(")
    try:
        return name, _read_call(f"factory({rest}") if parenthesis else None
    except (SyntaxError, ValueError, TypeError, RecursionError, MemoryError):
        raise ValueError(
            f"the arguments of {name!r} must be Python literals; write it like "
            f"'{name}(\"production\", debug=True)', with both kinds of quotes"
        ) from None


def _read_call(source: str) -> FactoryCall:
    import ast  # Most clusters need no such module.

    match ast.parse(source, mode="eval").body:
        case ast.Call(ast.Name(), arguments, pairs):
            keywords = {pair.arg: ast.literal_eval(pair.value) for pair in pairs if pair.arg}
            if len(keywords) == len(pairs):  # none is repeated, and none is **
                return FactoryCall(tuple(map(ast.literal_eval, arguments)), keywords)
    raise ValueError("not one call")
