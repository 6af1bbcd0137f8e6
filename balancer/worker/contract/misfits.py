"""Say in a 400 what a parameter takes and what it got, without repeating a large value."""

import re
from typing import Annotated, Any, get_args, get_origin

from balancer.system.text.printable_text import QUOTE_CHARACTERS_MAX, excerpt, quoted

TEXT_CHARACTERS_MAX = 200
_MODULES = re.compile(r"(?<![\w'\"])(?:[A-Za-z_]\w*\.|<locals>\.)+(?=[A-Za-z_])")


def takes_and_got(name: str, hint: Any, value: Any) -> str:
    return f"{name} takes {_type_text(hint)}, and got {value_text(value)}"


def _type_text(hint: Any) -> str:
    bare = get_args(hint)[0] if get_origin(hint) is Annotated else hint
    return excerpt(
        _MODULES.sub("", bare.__name__ if isinstance(bare, type) else repr(bare)),
        TEXT_CHARACTERS_MAX,
    )


def value_text(value: Any) -> str:
    """Return a number or a short text as it is, and of any other value only its kind and size."""
    match value:
        case str() if len(value) > QUOTE_CHARACTERS_MAX:
            return f"a text of {len(value)} characters"
        case str() | int() | float() | None:
            return quoted(value)
        case bytes():
            return _counted(len(value), "byte")
        case list():
            return f"a list of {_counted(len(value), 'item')}"
        case dict():
            return f"a map of {_counted(len(value), 'key')}"
    return f"a value of the type {type(value).__name__}"


def _counted(number: int, noun: str) -> str:
    return f"{number} {noun}{'' if number == 1 else 's'}"
