"""Log records in a worker's output: how the worker writes them, and how its parent reads them.

A worker whose log is JSON writes each record as one line: MARK, then a JSON object. The line shares
the pipe with all that the worker prints, so the order is kept, and the reader trusts none of it.
"""

import json
import math
from collections.abc import Iterator
from enum import Enum
from typing import Any, NamedTuple

from balancer.text.printable_text import excerpt

RECORDS_VARIABLE = "FAILOVER_CLUSTER_RECORDS"
"""Asks a worker for records. It is no flag, so that an older worker on another machine starts."""
STACK_VARIABLE = "FAILOVER_CLUSTER_STACK_FD"
"""Names the descriptor of a second pipe, to which a worker writes its stack."""
MARK = "\x1e"
"""The record separator of RFC 7464. It also ends a line that the handler has left unfinished."""
RECORD_BYTES_MAX = 64 * 1024
TEXT_CHARACTERS_MAX = 10_000
"""A character takes at most six bytes in JSON, so a record without fields always fits."""
REQUEST_CHARACTERS_MAX = 200
DEPTH_MAX = 8
_MODULES_OF_VALUES = {"datetime", "decimal", "ipaddress", "pathlib", "uuid"}
_LEVEL_KEYS = ("level", "levelname", "severity")
_LEVELS = {name: name for name in ("debug", "info", "warning", "error", "critical")}
_LEVELS |= {"warn": "warning", "exception": "error", "fatal": "critical"}


class OutputRecord(NamedTuple):
    """One thing that a worker has printed or logged."""

    text: str
    level: str = "info"
    request: str | None = None
    fields: dict[str, Any] | None = None
    """The handler's own keys and values."""


def encode_record(record: OutputRecord) -> bytes:
    """Return the line for a record. Fields that do not fit into RECORD_BYTES_MAX are left out."""
    record = record._replace(
        text=excerpt(record.text, TEXT_CHARACTERS_MAX),
        request=record.request and record.request[:REQUEST_CHARACTERS_MAX],
    )
    text = json.dumps(record._asdict(), ensure_ascii=False)
    line = f"{MARK}{text}\n".encode(errors="backslashreplace")
    return line if len(line) <= RECORD_BYTES_MAX else encode_record(record._replace(fields=None))


def read_records(line: str) -> Iterator[OutputRecord]:
    """Yield what a line of a worker's output holds. A printed JSON object keeps its fields."""
    printed, mark, marked = line.rpartition(MARK)
    match json_object_in(marked) if mark else None:
        case {"text": str(text), "level": str(level), "request": str() | None as id, **rest}:
            if printed:
                yield OutputRecord(printed)
            request = id and id[:REQUEST_CHARACTERS_MAX]
            fields = rest.get("fields")
            fields = bounded(fields) if isinstance(fields, dict) else None
            yield OutputRecord(text, _LEVELS.get(level, "info"), request, fields)
        case _:
            fields = bounded(json_object_in(line))
            yield OutputRecord(line, _level_in(fields or {}), None, fields)


def json_object_in(text: str) -> dict[str, Any] | None:
    """Return the JSON object that is the whole text. Return None if it is none, or too long."""
    if not text.startswith("{") or len(text) > RECORD_BYTES_MAX:
        return None
    try:
        return dict(json.loads(text))
    except (ValueError, RecursionError):
        return None


def bounded(value: Any, depth: int = DEPTH_MAX) -> Any:
    """Return a value as valid JSON of limited depth. What JSON lacks becomes text."""
    if isinstance(value, dict):
        return {str(key): bounded(one, depth - 1) for key, one in value.items()} if depth else "…"
    if isinstance(value, list | tuple):
        return [bounded(one, depth - 1) for one in value] if depth else "…"
    if type(value).__module__ == "numpy" and getattr(value, "shape", None) == ():
        value = value.item() if value.dtype.kind in "biuf" else value
    is_number = isinstance(value, int) or (isinstance(value, float) and math.isfinite(value))
    return value if value is None or is_number else _as_text(value)


def _as_text(value: object) -> str:
    """Return a standard value as its ``str``, and any other object as the name of its class. The
    ``str`` of Django's request shows the query string, and that of a queryset runs a query."""
    kind = type(value)
    is_value = kind.__module__.partition(".")[0] in _MODULES_OF_VALUES
    return str(value) if is_value or isinstance(value, str | float | Enum) else f"<{kind.__name__}>"


def _level_in(fields: dict[str, Any]) -> str:
    match fields:
        case {"record": {"level": {"name": name}}}:  # loguru with serialize=True
            fields = {"level": name}
    names = (str(fields.get(key)).lower() for key in _LEVEL_KEYS)
    return next((_LEVELS[name] for name in names if name in _LEVELS), "info")
