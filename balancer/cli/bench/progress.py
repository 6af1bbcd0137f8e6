"""Show the progress of a run in one line, if the output is a terminal."""

import os
from typing import TextIO

from balancer.cli.bench.recorder import RunStats
from balancer.cli.bench.report import bar
from balancer.text.number_format import number

BAR_COLUMNS = 20
DRAW_EVERY_S = 0.2
_CLEAR = "\r\x1b[K"


class Progress:
    """Redraws one line in place. Writes nothing if ``stream`` is not a terminal."""

    def __init__(self, stream: TextIO, duration_s: float) -> None:
        self._stream = stream
        self._duration_s = duration_s
        self._is_shown = stream.isatty()
        self._drawn_at_s = 0.0
        self._answered_then = 0

    def draw(self, now_s: float, stats: RunStats) -> None:
        since_s = now_s - self._drawn_at_s
        if self._is_shown and since_s >= DRAW_EVERY_S:
            rate_per_s = (stats.answered - self._answered_then) / since_s
            self._drawn_at_s, self._answered_then = now_s, stats.answered
            line = progress_line(now_s, self._duration_s, stats, rate_per_s)
            self._write(_CLEAR + line[: self._columns() - 1])

    def clear(self) -> None:
        if self._is_shown:
            self._write(_CLEAR)

    def _columns(self) -> int:
        try:
            return os.get_terminal_size(self._stream.fileno()).columns or 80
        except OSError:
            return 80

    def _write(self, text: str) -> None:
        self._stream.write(text)
        self._stream.flush()


def progress_line(now_s: float, duration_s: float, stats: RunStats, rate_per_s: float) -> str:
    """Return the progress, the rate and the failures. The failures come early in the line, so that
    narrow terminals show them."""
    done_s = min(now_s, duration_s)
    parts = [
        f"▕{bar(done_s, duration_s, BAR_COLUMNS):<{BAR_COLUMNS}}▏{done_s:.1f}/{duration_s:g} s",
        f"{number(stats.answered)} answers",
        f"{number(round(rate_per_s))}/s",
        f"{number(stats.failed.count)} failed",
    ]
    if stats.kills:
        parts.append(f"{number(stats.kills)} killed")
    if now_s > duration_s and stats.open_now:
        parts.append(f"waiting for {number(stats.open_now)}")
    return "  ".join(parts)
