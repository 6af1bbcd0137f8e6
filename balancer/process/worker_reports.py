"""Read the reports that a worker sends to its parent: JSON lines, each of which is validated."""

import json
import selectors
import socket
from collections.abc import Callable

from balancer.process.child_process import LineReader

REPORT_BYTES_MAX = 1 << 18
"""The longest report that is accepted. It is many times the longest traceback that a worker
sends.
"""

Report = dict[str, str]


def read_reports(
    connection: socket.socket,
    selector: selectors.BaseSelector,
    on_report: Callable[[Report | None], None],
) -> LineReader:
    """Pass each report that arrives on a worker's socket to ``on_report``, and pass None for an
    invalid line. Such a line can come from user code that writes to a file descriptor it does not
    own.
    """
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
            {"event": "ready" | "closed"}
            | {"event": "order", "order": _}
            | {"event": "worn", "why": _}
            | {"event": _, "error": _}
        ):
            return report
    return None
