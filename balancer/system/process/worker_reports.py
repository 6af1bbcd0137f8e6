"""Read the reports that a worker sends to its parent: JSON lines, each parsed into a Report.

The parent is usually the launcher. A remote worker with a key has a supervisor as its parent
instead. On Dask, that supervisor passes the worker's reports on to its own parent, and adds reports
of its own.
"""

import json
import selectors
import socket
from collections.abc import Callable, Mapping
from typing import Literal, NamedTuple

from balancer.system.process.child_process import LineReader

REPORT_BYTES_MAX = 1 << 18
"""The longest report that is accepted. It is many times the longest traceback that a worker
sends.
"""

Kind = Literal[
    "ready",  # The worker has loaded its handler.
    "boot_error",  # The worker cannot start.
    "unknown_handler",  # The worker cannot start, because of its configuration.
    "fatal_error",  # An exception ends the worker after it has loaded its handler.
    "worn",  # The worker asks to be replaced, as at ``max_requests``, and serves until then.
    "signal",  # The worker asks to be replaced because it got SIGTERM.
    # The worker is at twice its ``max_requests`` or ``max_rss``, and still not replaced.
    "warning",
    "ends",  # The worker exits now, and needs a replacement.
    "stops",  # To a supervisor: the worker was told to stop.
    "closed",  # The worker has served its last request, and only cleans up.
    "order",  # To a supervisor: the worker passes on a command of the balancer, such as a restart.
    # From a supervisor on Dask: the worker is killed for exceeding its memory limit.
    "over_memory",
    "interrupted",  # From a supervisor on Dask: the worker has died during a request.
    "invalid",  # The line is no valid report. User code may have written to the socket by mistake.
]
_FAILURES = ("boot_error", "unknown_handler", "fatal_error", "over_memory", "interrupted")


class Report(NamedTuple):
    """One report of a worker.

    ``text`` is the error, reason, warning or command that the report carries, depending on
    ``kind``. ``fields`` has all string values of the report's JSON object. The details of a "ready"
    report are read from there, and on Dask ``fields`` is what gets passed on.
    """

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
    except ValueError, RecursionError:
        return Report("invalid")
    if not isinstance(fields, dict) or not all(isinstance(one, str) for one in fields.values()):
        return Report("invalid")
    match fields:
        case {"event": "ready" | "closed" as kind}:
            return Report(kind, "", fields)
        case {"event": "order", "order": text}:
            return Report("order", text, fields)
        case {"event": "worn" | "ends" | "stops" | "warning" | "signal" as kind, "why": why}:
            return Report(kind, why, fields)
        case {"event": kind, "error": text} if kind in _FAILURES:
            return Report(kind, text, fields, fields.get("traceback", ""))
    return Report("invalid")
