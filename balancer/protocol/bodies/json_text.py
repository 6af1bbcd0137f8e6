"""Decode the JSON of a body, a form's field or a word of the command line."""

import json
import re
from collections.abc import Callable
from functools import lru_cache
from typing import Any, NoReturn

from balancer.protocol.bodies.parts import BadBody

_SURROGATE = re.compile(r"\\u[dD][89a-fA-F]")


def decode_json(data: bytes | memoryview, what: str) -> Any:
    """Return the JSON value in the data, or raise BadBody. ``what`` names the data."""
    if not data:
        raise BadBody(f"{what} is empty: send a JSON value, such as null for None")
    try:
        return read_json(str(data, _encoding_of(bytes(data[:4]))))
    except RecursionError:
        raise BadBody(f"{what} is nested too deeply") from None
    except ValueError as error:
        raise BadBody(f"{what} is not valid JSON: {error}") from None


def read_json(text: str) -> Any:
    """Return the JSON value in a text, or raise ValueError or RecursionError."""
    value = _DECODER.decode(text)
    if "\\" in text and _SURROGATE.search(text):
        # Refuse half of a surrogate pair, which the function could neither store nor return.
        json.dumps(value, ensure_ascii=False).encode()
    return value


def _refuse_constant(name: str) -> NoReturn:
    raise ValueError(f"JSON does not allow {name}")


_DECODER = json.JSONDecoder(parse_constant=_refuse_constant)
"""A JSON decoder that refuses NaN and Infinity. It is shared, because ``json.loads`` with an option
would build a new decoder for each request."""
scan_json: Callable[[str, int], tuple[Any, int]] = _DECODER.scan_once  # type: ignore[attr-defined]
"""Returns the JSON value at a place in a text, and where it ends, without a call in Python."""
_encoding_of = lru_cache(maxsize=32)(json.detect_encoding)
