"""The log writer. It writes the lines of all processes and never blocks its caller."""

import json
import os
import select
import signal
import sys
import threading
import time
from datetime import UTC, datetime
from typing import Any

from balancer.launcher.commands.event_feed import Feed
from balancer.launcher.log_buffer import LogBuffer
from balancer.process.parent_death import own_descriptors
from balancer.text.printable_text import marked_lines, printable_block, printable_line

LINE_CHARACTERS_MAX = 8192
_WHY_DROPPED = "the buffer was full; print less, or read the log faster"


class Console:
    """Write the log to stderr from a separate thread, because a terminal or pipe that is not read
    must not block the launcher.

    Lines that exceed the buffer are dropped, and a later line says how many. Nothing is written
    before ``release``, so that a start that fails for a clear reason prints only that reason.
    """

    def __init__(self, log_format: str, descriptor: int | None = None) -> None:
        """Write to ``descriptor``, or to stderr without one."""
        self.feed = Feed()
        """Receives all lines that have a field ``event``."""
        self._descriptor = _stderr() if descriptor is None else descriptor
        self._format = as_json if log_format == "json" else _as_text
        if log_format == "text" and _shows_colour(self._descriptor):
            self._format = _as_coloured_text
        self._buffer = LogBuffer()
        self._wake = threading.Condition()
        self._is_held = True
        self._is_closing = False
        self._has_started = threading.Event()
        self._thread = threading.Thread(target=self._run, name="console", daemon=True)
        self._thread.start()
        self._has_started.wait()

    def write(self, source: str, text: str, level: str = "info", **fields: Any) -> None:
        """Log one line, or several if the text has several. All but the first begin with "| "."""
        if "event" in fields:
            self.publish(source, text, level, **fields)
        line = self._format(source, text, level, fields)
        with self._wake:
            if fields.get("output"):
                self._buffer.add_output(source, line)
            else:
                self._buffer.add_own(line)
            self._wake.notify()

    def publish(self, source: str, text: str, level: str = "info", **fields: Any) -> None:
        """Record an event for subscribers without writing it to the log."""
        self.feed.publish(_record(source, text, level, fields))

    def release(self) -> None:
        """Write the lines that were held back, and from now on every line immediately."""
        with self._wake:
            self._is_held = False
            self._wake.notify()

    def close(self, timeout_s: float) -> None:
        """Write the remaining lines, unless the log was never released. Wait at most
        ``timeout_s``."""
        with self._wake:
            self._is_closing = True
            self._wake.notify()
        self._thread.join(timeout_s)

    def _run(self) -> None:
        own_descriptors()
        # A write from the background of a terminal with `stty tostop` would raise SIGTTOU. The
        # launcher takes that signal as a request for one worker less, so each line would remove a
        # worker. A thread that blocks the signal may write (tty_ioctl(4)).
        signal.pthread_sigmask(signal.SIG_BLOCK, {signal.SIGTTOU})
        self._has_started.set()
        self._write_lines()

    def _write_lines(self) -> None:
        while True:
            with self._wake:
                self._wake.wait_for(self._has_work)
                if self._is_held or self._buffer.is_empty:
                    return
                buffer, self._buffer = self._buffer, LogBuffer()
            text = buffer.text()
            if buffer.dropped:
                lost = f"{buffer.dropped} lines dropped: {_WHY_DROPPED}"
                text += self._format("cluster", lost, "warning", {})
            try:
                _write_all(self._descriptor, text.encode(errors="backslashreplace"))
            except OSError:
                return  # the log cannot be read any more

    def _has_work(self) -> bool:
        return self._is_closing or (not self._buffer.is_empty and not self._is_held)


def _stderr() -> int:
    """Return the descriptor of stderr, or of /dev/null if we were started without one
    (``2>&-``)."""
    return os.open(os.devnull, os.O_WRONLY) if sys.stderr is None else sys.stderr.fileno()


def _write_all(descriptor: int, data: bytes) -> None:
    while data:
        try:
            data = data[os.write(descriptor, data) :]
        except BlockingIOError:  # another process that shares it made it non-blocking
            select.select([], [descriptor], [])


def _as_text(source: str, text: str, level: str, fields: dict[str, Any]) -> str:
    now = datetime.now().strftime("%H:%M:%S.%f")[:-3]
    head = f"{now} {printable_line(source):<11}"
    return "".join(f"{head} {shortened(line)}\n" for line in marked_lines(text))


_COLOURS = {"warning": "33", "error": "31"}
"""Yellow and red as SGR codes (ECMA-48). Other levels keep the terminal's own colour."""


def _as_coloured_text(source: str, text: str, level: str, fields: dict[str, Any]) -> str:
    plain = _as_text(source, text, level, fields)
    colour = _COLOURS.get(level)
    if colour is None:
        return plain
    return "".join(f"\x1b[{colour}m{line}\x1b[0m\n" for line in plain.splitlines())


def _shows_colour(descriptor: int) -> bool:
    """Return True for a terminal whose user has not disabled colours (https://no-color.org)."""
    is_wanted = not os.environ.get("NO_COLOR") and os.environ.get("TERM") != "dumb"
    return is_wanted and os.isatty(descriptor)


def as_json(source: str, text: str, level: str, fields: dict[str, Any]) -> str:
    return json.dumps(_record(source, text, level, fields)) + "\n"


def _record(source: str, text: str, level: str, fields: dict[str, Any]) -> dict[str, Any]:
    now = datetime.fromtimestamp(time.time(), UTC).isoformat(timespec="milliseconds")
    return {"time": now, "level": level, "source": source, "text": text, **fields}


def shortened(text: str) -> str:
    """Shorten an overlong line for the log and escape its control characters."""
    if len(text) > LINE_CHARACTERS_MAX:
        text = text[:LINE_CHARACTERS_MAX] + "…"
    return printable_block(text)
