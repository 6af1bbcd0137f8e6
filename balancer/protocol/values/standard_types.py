"""The rows for the standard library's types: collections, dates, decimals, UUIDs and paths."""

import re
from collections import Counter, OrderedDict, deque
from contextlib import suppress
from datetime import date, datetime, time, timedelta, tzinfo
from decimal import Decimal
from functools import partial
from pathlib import Path, PurePosixPath, PureWindowsPath
from typing import Any
from uuid import UUID
from zoneinfo import ZoneInfo

from balancer.protocol.values.rows import Row, as_tuple, checked
from balancer.protocol.values.unsendable import refusal_of

_ZONE = re.compile(r"(?!dateutil)[A-Za-z][\w+-]{0,30}(/[A-Za-z][\w+-]{0,30}){0,3}", re.ASCII)
"""The names of time zones that a peer may send. pandas would open a file after ``dateutil/``."""
_DURATION = re.compile(r"(-?)P(?:(\d{1,10})D)?T(\d{1,15})(?:\.(\d{1,6}))?S")


def _all_parts(_: Any, *parts: Any) -> tuple[Any, ...]:
    return parts


def _sent_as(kind: type, cls: type) -> Row:
    """Return the row for a class that converts to a str or a dict, and is made from one."""
    return Row(cls.__name__, [cls], lambda one, _: (kind(one),), lambda _, x: cls(checked(kind, x)))


def _write_int(value: int, _: Any) -> int:
    """Convert an object of a subclass. msgpack asks about an int itself only if it is too large."""
    if type(value) is int:
        raise refusal_of(value)
    return int.__int__(value)


def _write_set(items: Any, _: Any) -> tuple[list[Any]]:
    """Sort a set if that is possible, so that every worker gives the same plain form."""
    with suppress(TypeError, ValueError, ArithmeticError):
        return (sorted(items),)
    return ([*items],)


def _read_set(cls: type, _: Any, items: Any) -> Any:
    with suppress(TypeError):  # dataclasses have arrived as dicts
        return cls(checked(list, items))
    return items


def _read_deque(_: Any, items: Any, length_max: int | None) -> deque[Any]:
    return deque(checked(list, items), length_max)


def _write_time(value: Any, _: Any) -> tuple[Any, ...]:
    zone = value.tzinfo.key if isinstance(value.tzinfo, ZoneInfo) else None
    return (value.isoformat(), zone, value.fold) if zone or value.fold else (value.isoformat(),)


def _read_time(cls: Any, _: Any, text: str, zone: str | None = None, fold: int = 0) -> Any:
    value = cls.fromisoformat(text)
    if zone is None and not fold:
        return value
    in_zone = value.replace(tzinfo=find_zone(zone) or value.tzinfo, fold=fold)
    # The sender's machine may have other rules for the zone than this one. If they give another
    # offset, keep the offset that was sent, so that the instant stays the same.
    return in_zone if in_zone.utcoffset() == value.utcoffset() else value


def find_zone(key: str | None) -> tzinfo | None:
    with suppress(KeyError, ValueError, OSError):
        return ZoneInfo(key) if key and _ZONE.fullmatch(key) else None
    return None


def duration_text(value: timedelta) -> str:
    length = abs(value)
    sign = "-" if value.days < 0 else ""
    days = f"{length.days}D" if length.days else ""
    fraction = f".{length.microseconds:06}".rstrip(".0")
    return f"{sign}P{days}T{length.seconds}{fraction}S"


def _read_duration(_: Any, text: str) -> timedelta:
    if (found := _DURATION.fullmatch(text)) is None:
        raise ValueError("the value is not an ISO 8601 duration such as P1DT90.5S")
    sign, days, seconds, fraction = found.groups("0")
    length = timedelta(int(days), int(seconds), int(fraction.ljust(6, "0")))
    return -length if sign else length


def _read_memory(reader: Any, start: int, size_bytes: int) -> Any:
    reader.unread_bytes -= size_bytes  # so no part of the memory can be used many times
    if min(start, size_bytes, reader.unread_bytes) < 0:
        raise ValueError("the arrays need more memory than the payload has")
    return reader.memory[start : start + size_bytes]


ROWS = [
    # msgpack packs these classes itself, so the rows serve only their subclasses.
    Row("", [int], _write_int),
    Row("", [float], lambda value, _: float.__float__(value)),
    Row("", [str], lambda value, _: str.__str__(value)),
    Row("", [bytes, bytearray], lambda value, _: bytes(memoryview(value))),
    Row("", [list], lambda value, _: [*value]),
    Row("memory", (), _all_parts, _read_memory, _read_memory),
    Row("tuple", [tuple], lambda value, _: value, _all_parts, _all_parts),
    Row("deque", [deque], lambda one, _: ([*one], one.maxlen), _read_deque),
    Row("date", [date], lambda day, _: (day.isoformat(),), lambda _, x: date.fromisoformat(x)),
    Row("timedelta", [timedelta], lambda value, _: (duration_text(value),), _read_duration),
    Row("complex", [complex], lambda z, _: (z.real, z.imag), lambda _, *z: complex(*z), _all_parts),
    *[Row(cls.__name__, [cls], _write_time, partial(_read_time, cls)) for cls in (datetime, time)],
    Row("set", [set], _write_set, partial(_read_set, set), as_tuple),
    Row("frozenset", [frozenset], _write_set, partial(_read_set, frozenset), as_tuple),
    *[_sent_as(dict, cls) for cls in (Counter, OrderedDict)],
    *[_sent_as(str, cls) for cls in (Decimal, UUID, type(Path()), PurePosixPath, PureWindowsPath)],
]
