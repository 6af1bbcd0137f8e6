"""Read the reports that a worker sends to its parent: JSON lines, each parsed into a Report."""

import json
import selectors
import socket
from collections.abc import Callable, Mapping
from typing import Literal, NamedTuple

from balancer.process.child_process import LineReader

REPORT_BYTES_MAX = 1 << 18
"""The longest report that is accepted. It is many times the longest traceback that a worker
sends.
"""

Kind = Literal[
    "ready",  # It has loaded its handler.
    "boot_error",  # It cannot start.
    "unknown_handler",  # It cannot start, because of its configuration.
    "fatal_error",  # An exception ends it after it has loaded its handler.
    "worn",  # It asks for a replacement, and serves on.
    "signal",  # The same, because it got SIGTERM.
    "warning",  # It has asked long ago, and has still not been replaced.
    "ends",  # It exits now, and needs a replacement.
    "stops",  # With a key: it was told to stop.
    "closed",  # With a key: it has served its last request.
    "order",  # With a key: it passes on the balancer's order.
    "over_memory",  # From its supervisor on Dask: it is killed for its memory.
    "interrupted",  # From its supervisor on Dask: it has died during a request.
    "invalid",  # User code may write to a file descriptor that it does not own.
]
_KEYS_OF_WORN: tuple[Kind, ...] = ("ends", "stops", "warning", "signal")
_FAILURES = ("boot_error", "unknown_handler", "over_memory", "interrupted")


class Report(NamedTuple):
    """One report of a worker. ``text`` is its error, reason, warning or order. ``fields`` is the
    whole JSON object, which has the details of "ready" and is passed on unchanged on Dask."""

    kind: Kind
    text: str = ""
    fields: Mapping[str, str] = {}
    traceback: str = ""


def read_reports(
    connection: socket.socket, selector: selectors.BaseSelector, on_report: Callable[[Report], None]
) -> LineReader:
    """Pass each report that arrives on a worker's socket to ``on_report``."""
    return LineReader(connection, selector, lambda line: on_report(_parse(line)), REPORT_BYTES_MAX)


def _parse(line: bytes) -> Report:
    try:
        fields = json.loads(line)
    except (ValueError, RecursionError):
        return Report("invalid")
    if not isinstance(fields, dict):
        return Report("invalid")
    # Each key that we know has a text. A worker of a later version may add other values.
    fields = {key: value for key, value in fields.items() if isinstance(value, str)}
    match fields:
        case {"event": "ready" | "closed" as kind}:
            return Report(kind, "", fields)
        case {"event": "order", "order": text}:
            return Report("order", text, fields)
        case {"event": "worn", "why": why}:
            worn: Kind = next((key for key in _KEYS_OF_WORN if key in fields), "worn")
            return Report(worn, fields["warning"] if worn == "warning" else why, fields)
        case {"event": "boot_error", "fatal_error": _, "error": text}:
            return Report("fatal_error", text, fields)
        case {"event": kind, "error": text} if kind in _FAILURES:
            return Report(kind, text, fields, fields.get("traceback", ""))
    return Report("invalid")
