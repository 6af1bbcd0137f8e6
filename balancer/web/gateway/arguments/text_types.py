"""Convert the texts of a form or a query into numbers and booleans."""

import re
from collections.abc import Callable
from typing import Any

from balancer.system.text.printable_text import quoted
from balancer.web.gateway.http_response import Refusal
from balancer.web.gateway.request_schemas import Schema, choices_of, is_list

_BOOLEANS = dict.fromkeys(("true", "on", "yes", "1", "t", "y"), True)
_BOOLEANS |= dict.fromkeys(("false", "off", "no", "0", "f", "n"), False)
"""The words that are accepted for a ``bool``. They are the same that pydantic accepts."""


def _boolean(text: str) -> bool:
    return _BOOLEANS[text.strip().lower()]


def _integer(text: str) -> int:
    number = int(text)
    # msgpack cannot represent integers outside this range.
    if not -(2**63) <= number < 2**64:
        raise ValueError
    return number


def _number(text: str) -> int | float:
    return _integer(text) if re.fullmatch(r"[+-]?[\d_]+", text.strip()) else float(text)


TEXT_TYPES: dict[str, tuple[Callable[[str], Any], str | None]] = {
    "int": (_integer, "a whole number of up to 64 bits"),
    "float": (float, "a number"),
    "number": (_number, "a float or a 64-bit int"),
    "bool": (_boolean, "true or false"),
    "number or text": (_number, None),
    "bool or text": (_boolean, None),
}
"""The conversions by name. Each has the function that converts a string, and the description of a
valid value for the error message. If the description is None, a string that cannot be converted is
no error, and stays a string."""


def converted(name: str, values: list[Any], field: Schema, text_type: str) -> list[Any]:
    """Return the converted values of one field. Raise Refusal if they do not fit."""
    is_strict = TEXT_TYPES[text_type][1] is not None
    if is_strict and len(values) > 1 and not any(map(is_list, choices_of(field))):
        raise Refusal(400, f"{name}: this parameter takes one value, but got {len(values)}")
    return [_converted(name, one, text_type) for one in values]


def _converted(name: str, value: Any, text_type: str) -> Any:
    if not isinstance(value, str | bytes):
        # The value was sent as JSON and is already decoded, so it needs no conversion.
        return value
    # Convert bytes too, because some libraries send every field as a file, as ``requests`` does
    # with ``files={"width": "5"}``.
    text = value if isinstance(value, str) else value.decode(errors="replace")
    convert, expected = TEXT_TYPES[text_type]
    try:
        return convert(text)
    except (KeyError, ValueError):
        if expected is None:
            return value
        raise Refusal(400, f"{name}: {quoted(text)} is not {expected}") from None
