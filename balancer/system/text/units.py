"""Parse, check and format exact durations and sizes."""

import re
from collections.abc import Callable
lazy import argparse

from balancer.system.text.printable_text import quoted

SECONDS_MAX = 1e9
"""The longest timeout, about 31 years. Messages carry a timeout as a number of milliseconds, and a
much longer one would not fit."""

_NUMBER_AND_UNIT = re.compile(r"([0-9]{1,18}(?:\.[0-9]{1,25})?) ?([A-Za-z]*)")
_UNITS_S = {"": 1, "s": 1, "m": 60, "h": 3600}
_UNITS_BYTES = {
    "": 1,
    "b": 1,
    "kb": 1000,
    "mb": 1000**2,
    "gb": 1000**3,
    "kib": 1024,
    "mib": 1024**2,
    "gib": 1024**3,
}


def parse_duration_s(text: str) -> float:
    """Parse a duration such as ``500ms`` or ``5m`` into seconds, or raise ValueError."""
    match = _NUMBER_AND_UNIT.fullmatch(text.strip())
    if match:
        number, unit = float(match[1]), match[2]
        if unit == "ms":
            return number / 1000
        if unit in _UNITS_S:
            return number * _UNITS_S[unit]
    raise ValueError(f"{quoted(text)} is not a duration; write it like 30, 30s, 500ms, 5m or 2h")


def checked_seconds(name: str, value: object) -> float:
    """Check a timeout argument and return it, capped at SECONDS_MAX. Raise TypeError or ValueError
    unless it is a positive number of seconds; infinity is allowed."""
    if isinstance(value, bool) or not isinstance(value, int | float):
        raise TypeError(f"{name} must be a number of seconds, not {quoted(value)}")
    if not value > 0:
        raise ValueError(f"{name} must be a positive number of seconds, not {value}")
    return min(value, SECONDS_MAX)


def parse_size_bytes(text: str) -> int:
    """Parse a size such as ``64KiB`` into whole bytes, or raise ValueError."""
    match = _NUMBER_AND_UNIT.fullmatch(text.strip())
    unit_bytes = match and _UNITS_BYTES.get(match[2].lower())
    if match and unit_bytes:
        # A float would lose the last digits of a long whole number, so float() is used only for a
        # number with a decimal point.
        number = float(match[1]) if "." in match[1] else int(match[1])
        size_bytes = number * unit_bytes
        if unit_bytes > 1 or size_bytes == int(size_bytes):
            return round(size_bytes)
    if match and (unit := match[2].upper().removesuffix("I")) in ("K", "M", "G"):
        raise ValueError(f"{quoted(text)} is not a size; write it like {match[1]}{unit}iB")
    raise ValueError(f"{quoted(text)} is not a size; write it like 1000000, 64 KiB, 16MiB or 1GiB")


def as_type[T](parse: Callable[[str], T]) -> Callable[[str], T]:
    """Return ``parse`` as the ``type`` of an argument, so that argparse shows its error's text."""

    def read(text: str) -> T:
        try:
            return parse(text)
        except ValueError as error:
            raise argparse.ArgumentTypeError(str(error)) from None

    return read


def format_duration_s(duration_s: float) -> str:
    """Format a duration such as ``500ms`` or ``30s``. ``parse_duration_s`` reads it back exactly,
    from 0.1 ms up to 10**15 s."""
    if 0 < duration_s < 1:
        milliseconds = f"{duration_s * 1000:.15g}"
        if float(milliseconds) / 1000 == duration_s:
            return f"{milliseconds}ms"
    return f"{repr(float(duration_s)).removesuffix('.0')}s"


def format_size_bytes(size_bytes: int) -> str:
    """Format a size in the largest unit that divides it, such as ``16MiB``. ``parse_size_bytes``
    reads it back exactly."""
    for name in ("GiB", "MiB", "KiB"):
        number, rest = divmod(size_bytes, _UNITS_BYTES[name.lower()])
        if number and not rest:
            return f"{number}{name}"
    return str(size_bytes)
