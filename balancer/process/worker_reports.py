"""Read what a worker process reports to the launcher: JSON lines, none of them trusted."""

import json
import selectors
import socket
from collections.abc import Callable

from balancer.process.child_process import LineReader

REPORT_BYTES_MAX = 1 << 18
"""Many times the longest traceback that a worker reports."""

Report = dict[str, str]


def read_reports(
    connection: socket.socket,
    selector: selectors.BaseSelector,
    on_report: Callable[[Report | None], None],
) -> LineReader:
    """Pass each report on a worker's socket to ``on_report``, and None for an invalid one. User
    code may write invalid data if it uses a file descriptor that is not its own."""
    return LineReader(connection, selector, lambda line: on_report(_parse(line)), REPORT_BYTES_MAX)


def _parse(line: bytes) -> Report | None:
    try:
        report = json.loads(line)
    except (ValueError, RecursionError):
        return None
    if not isinstance(report, dict) or not all(isinstance(text, str) for text in report.values()):
        return None
    match report:
        case (
            {"event": "ready"}
            | {"event": "order", "order": _}
            | {"event": "worn", "why": _}
            | {"event": _, "error": _}
        ):
            return report
    return None
