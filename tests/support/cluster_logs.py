"""The logs that the report of a failed test shows.

A log belongs to every test during which it was open, so shared clusters count.
"""

from collections import deque
from collections.abc import Callable, Iterator
from contextlib import closing, contextmanager
from pathlib import Path
from typing import IO

SHOWN_CHARACTERS_MAX = 20_000
KEPT_LINES_MAX = 200

_logs: list[ShownLog] = []


class ShownLog:
    """A log that is shown if a test fails, up to the test in which it is closed."""

    def __init__(self, title: str, read: Callable[[], str]) -> None:
        self.title, self.read = title, read
        self.is_closed = False
        _logs.append(self)

    def close(self) -> None:
        self.is_closed = True


def shown_file(path: Path) -> ShownLog:
    return ShownLog(path.name, lambda: path.read_text(errors="replace") if path.exists() else "")


@contextmanager
def log_file(path: Path) -> Iterator[IO[str]]:
    """Open a file for the output of a process, and show it as a log."""
    with closing(shown_file(path)), path.open("w") as file:
        yield file


def show_logs_of_embedded_clusters() -> None:
    """Keep the log of each ``balancer.Cluster``. pytest captures only its warnings, and only those
    that come during the failed test."""
    from balancer.embedded.launcher_process import LauncherProcess

    pass_on_log, read = LauncherProcess._pass_on_log, LauncherProcess._read

    def show_and_pass_on_log(launcher: LauncherProcess, stream: IO[bytes]) -> None:
        lines = launcher.last_lines = deque(maxlen=KEPT_LINES_MAX)
        with closing(ShownLog("balancer.Cluster", lambda: "".join(lines.copy()))):
            pass_on_log(launcher, stream)

    def keep_and_read(launcher: LauncherProcess, line: bytes) -> dict:
        launcher.last_lines.append(line.decode(errors="replace"))
        return read(launcher, line)

    LauncherProcess._pass_on_log, LauncherProcess._read = show_and_pass_on_log, keep_and_read


def report_sections() -> list[tuple[str, str]]:
    """Return the title and the end of each log."""
    return [(f"log of {log.title}", log.read()[-SHOWN_CHARACTERS_MAX:]) for log in _logs.copy()]


def forget_closed_logs() -> None:
    for log in [log for log in _logs if log.is_closed]:
        _logs.remove(log)
