"""Log records in a worker's output: how the worker writes them, and how its parent reads them.

If the log format is JSON, a worker writes each log record as one line: MARK, then a JSON object.
These lines go through the same pipe as everything else that the worker prints, which keeps both in
order. User code can print anything there, so the reader validates every line.
"""

import json
import math
from collections.abc import Iterator
from enum import Enum
from typing import Any, NamedTuple

from balancer.system.text.printable_text import excerpt

MARK = "\x1e"
"""The character that begins a record: the record separator of RFC 7464. If the handler has printed
text without a newline, the mark also shows where that text ends.
"""
RECORD_BYTES_MAX = 64 * 1024
TEXT_CHARACTERS_MAX = 10_000
"""The longest text of a record. A character takes at most six bytes in JSON, so a record without
``fields`` always fits into RECORD_BYTES_MAX.
"""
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
    """Further keys and values that the handler has logged with the text."""
    is_diagnostic: bool = False
    """True for a traceback or a stack trace that reports a failure of user code. False for text
    that the user code has printed or logged itself.
    """


def encode_record(record: OutputRecord) -> bytes:
    """Return the line for a record. If it would exceed RECORD_BYTES_MAX, leave out all
    ``fields``.
    """
    record = record._replace(
        text=excerpt(record.text, TEXT_CHARACTERS_MAX),
        request=record.request and record.request[:REQUEST_CHARACTERS_MAX],
    )
    text = json.dumps(record._asdict(), ensure_ascii=False)
    line = f"{MARK}{text}\n".encode(errors="backslashreplace")
    return line if len(line) <= RECORD_BYTES_MAX else encode_record(record._replace(fields=None))


def read_records(line: str) -> Iterator[OutputRecord]:
    """Yield the records in one line of a worker's output.

    Text that was printed before a marked record becomes a record of its own. A line without a valid
    marked record is one record. If such a line is a JSON object, its keys become the ``fields``.
    """
    printed, mark, marked = line.rpartition(MARK)
    match json_object_in(marked) if mark else None:
        case {"text": str(text), "level": str(level), "request": str() | None as id, **rest}:
            if printed:
                yield OutputRecord(printed)
            request = id and id[:REQUEST_CHARACTERS_MAX]
            fields = rest.get("fields")
            fields = bounded(fields) if isinstance(fields, dict) else None
            is_diagnostic = rest.get("is_diagnostic") is True
            yield OutputRecord(text, _LEVELS.get(level, "info"), request, fields, is_diagnostic)
        case _:
            fields = bounded(json_object_in(line))
            yield OutputRecord(line, _level_in(fields or {}), None, fields)


def json_object_in(text: str) -> dict[str, Any] | None:
    """Parse the text as one JSON object. Return None if it is something else, or is too long."""
    if not text.startswith("{") or len(text) > RECORD_BYTES_MAX:
        return None
    try:
        return dict(json.loads(text))
    except ValueError, RecursionError:
        return None


def bounded(value: Any, depth: int = DEPTH_MAX) -> Any:
    """Return a copy of the value that can be written as JSON and is nested at most ``depth`` levels
    deep. Values of a type that JSON does not have become text.
    """
    if isinstance(value, dict):
        return {str(key): bounded(one, depth - 1) for key, one in value.items()} if depth else "…"
    if isinstance(value, list | tuple):
        return [bounded(one, depth - 1) for one in value] if depth else "…"
    if type(value).__module__ == "numpy" and getattr(value, "shape", None) == ():
        value = value.item() if value.dtype.kind in "biuf" else value
    is_number = isinstance(value, int) or (isinstance(value, float) and math.isfinite(value))
    return value if value is None or is_number else _as_text(value)


def _as_text(value: object) -> str:
    """Return the ``str`` of a harmless value such as a date or a path, and only the class name of
    any other object.

    Calling ``str`` on an unknown object is not safe. For a Django request it would put the query
    string into the log, and for a queryset it would run a database query.
    """
    kind = type(value)
    is_value = kind.__module__.partition(".")[0] in _MODULES_OF_VALUES
    return str(value) if is_value or isinstance(value, str | float | Enum) else f"<{kind.__name__}>"


def _level_in(fields: dict[str, Any]) -> str:
    match fields:
        case {"record": {"level": {"name": name}}}:  # loguru with serialize=True
            fields = {"level": name}
    names = (str(fields.get(key)).lower() for key in _LEVEL_KEYS)
    return next((_LEVELS[name] for name in names if name in _LEVELS), "info")
