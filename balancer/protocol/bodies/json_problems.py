"""Tell why a result cannot be written as JSON."""

import math
import reprlib
from typing import Any

from balancer.protocol.wire.value_paths import find_problem

CANNOT_BE_WRITTEN = "the handler's answer cannot be written as JSON"


def json_problem(value: Any) -> str:
    """Return the first part of a plain value that JSON cannot represent, with its place, or "".
    The text may quote the value's keys, so it is for the caller, and not for the log."""
    return find_problem(value, _problem_of)


def _problem_of(part: object, is_key: bool) -> str:
    if isinstance(part, float) and not math.isfinite(part):
        return f"JSON cannot represent {part}; return None or a str"
    if part is None or isinstance(part, str | int | float):
        return ""
    if is_key:
        return f"JSON cannot represent the key {reprlib.repr(part)}; use a str"
    return (
        ""
        if isinstance(part, bytes)
        else f"JSON cannot represent the type {type(part).__name__}; return a str"
    )
