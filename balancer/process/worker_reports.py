"""Read what a worker process reports to the launcher: JSON lines, none of them trusted."""

import json
import selectors
import socket
from collections.abc import Callable, Iterator

REPORT_BYTES_MAX = 1 << 18
"""Many times the longest traceback that a worker reports."""

Report = dict[str, str]


class ReportReader:
    """Read a worker's socket on the launcher's loop, and pass each report to ``on_report``. An
    invalid report is passed as None."""

    def __init__(
        self,
        connection: socket.socket,
        selector: selectors.BaseSelector,
        on_report: Callable[[Report | None], None],
    ) -> None:
        self._connection = connection
        self._selector = selector
        self._on_report = on_report
        self._parser = ReportParser()
        connection.setblocking(False)
        selector.register(connection, selectors.EVENT_READ, self._read)

    def finish(self) -> None:
        """Read what the worker reported before it ended, and close the socket."""
        if self._is_open:
            self._read()
        self._close()

    @property
    def _is_open(self) -> bool:
        return self._connection.fileno() >= 0

    def _read(self) -> None:
        """Read once, so that a worker that never stops reporting does not block the launcher."""
        try:
            data = self._connection.recv(REPORT_BYTES_MAX)
        except BlockingIOError:
            return
        except ConnectionResetError:
            data = b""  # the same as closed
        for report in self._parser.take(data):
            self._on_report(report)
        if not data:
            self._close()

    def _close(self) -> None:
        if self._is_open:
            self._selector.unregister(self._connection)
            self._connection.close()


class ReportParser:
    """Split the data from a worker's socket into reports."""

    def __init__(self) -> None:
        self._partial = b""

    def take(self, data: bytes) -> Iterator[Report | None]:
        """Yield the reports that are complete, and None for each invalid one. User code may write
        invalid data if it uses a file descriptor that is not its own."""
        *lines, self._partial = (self._partial + data).split(b"\n")
        for line in lines:
            yield _parse(line)
        if len(self._partial) > REPORT_BYTES_MAX:
            self._partial = b""
            yield None


def _parse(line: bytes) -> Report | None:
    try:
        report = json.loads(line)
    except (ValueError, RecursionError):
        return None
    if not isinstance(report, dict) or not all(isinstance(text, str) for text in report.values()):
        return None
    match report:
        case {"event": "ready"} | {"event": "worn", "why": _} | {"event": _, "error": _}:
            return report
    return None
