"""The progress bar of a ``map``, drawn by tqdm: in a terminal, a notebook or a log file."""

import os
import sys
from contextlib import suppress
from time import monotonic
from typing import Any

from balancer.system.text.run_and_install_commands import how_to_install

_FORMAT = "{l_bar}{bar}| {n_fmt}/{total_fmt}{postfix} [{elapsed}<{remaining}, {rate_fmt}]"
"""The failures stand before the times, because a narrow terminal cuts off the end."""
_SAVE_CURSOR, _RESTORE_CURSOR = "\x1b7", "\x1b8"
_CLEAR_BELOW = (
    f"{_SAVE_CURSOR}\x1b[r{_RESTORE_CURSOR}"  # let all rows scroll
    "\x1bD\x1b[A"  # go down and up again, which leaves the last row
    f"{_SAVE_CURSOR}\x1b[E\x1b[J{_RESTORE_CURSOR}"  # erase the rows below the cursor
)


def tqdm_class() -> Any:
    """Return the kind of tqdm for a terminal or a notebook. Raise ImportError if it is missing."""
    try:
        from tqdm.auto import tqdm
    except ImportError:
        fix = how_to_install("tqdm")
        raise ImportError(f"a progress bar needs tqdm, which is in the extra 'ui': {fix}") from None
    return tqdm


class ProgressBar:
    """Shows how many calls have ended, and how many of them have failed.

    Workers and their subprocesses write to a terminal directly, so no lock could order their lines.
    The bar therefore stays in the last row, and the terminal is told to scroll only the others.
    """

    def __init__(self, total: int | None) -> None:
        self._tqdm, self._total, self._stream = tqdm_class(), total, sys.stderr
        self._format = _FORMAT if total else None
        self._began_at = monotonic()
        self._counts = self._logged_counts = (0, 0, 0)
        self._next_log_s = 1.0
        self._in_notebook = None
        if type(self._stream).__module__.startswith("ipykernel"):
            # Without smoothing, the rate is that since the start, and leaves out ``initial``.
            self._in_notebook = self._tqdm(total=total, bar_format=self._format, smoothing=0)

    def show(self, ended: int, failed: int, stored: int) -> None:
        """Draw the bar. Of the ``ended`` calls, ``stored`` have their result from the journal."""
        self._counts = ended, failed, stored
        if self._in_notebook is not None:
            self._in_notebook.n, self._in_notebook.initial = ended, stored
            self._in_notebook.set_postfix_str(f"{failed} failed")
        elif size := self._terminal_size():
            last_row = f"\x1b[1;{size.lines - 1}r\x1b[{size.lines};1H{self._text(size.columns - 1)}"
            self._write(_CLEAR_BELOW + _SAVE_CURSOR + last_row + _RESTORE_CURSOR)
        elif self._counts != self._logged_counts and self._elapsed_s() >= self._next_log_s:
            # The pauses grow, so that a whole night adds about a hundred lines to a log.
            self._logged_counts, self._next_log_s = self._counts, self._elapsed_s() * 1.1 + 1
            self._write(f"{self._text(None)}\n")

    def close(self) -> None:
        """Print the bar once more, as an ordinary line."""
        if self._in_notebook is not None:
            self._in_notebook.close()
            self._stream.flush()
        elif size := self._terminal_size():
            self._write(f"{_CLEAR_BELOW}\r\x1b[K{self._text(size.columns - 1)}\n")
        else:
            self._write(f"{self._text(None)}\n")

    def _elapsed_s(self) -> float:
        return monotonic() - self._began_at

    def _text(self, columns: int | None) -> str:
        ended, failed, stored = self._counts
        text: str = self._tqdm.format_meter(
            ended,
            self._total,
            self._elapsed_s(),
            ncols=columns,
            ascii="utf" not in str(getattr(self._stream, "encoding", "")).lower(),
            bar_format=self._format,
            postfix=f"{failed} failed",
            initial=stored,
        )
        return text[:columns]

    def _terminal_size(self) -> os.terminal_size | None:
        """Return the size of the terminal, or None if there is none with a row to spare."""
        try:
            size = os.get_terminal_size(self._stream.fileno())
        except AttributeError, OSError, ValueError:
            return None
        return size if min(size) > 2 and os.environ.get("TERM") != "dumb" else None

    def _write(self, text: str) -> None:
        # One write, so that no other process's text gets into it. The map outlasts its stderr.
        with suppress(AttributeError, OSError, ValueError):
            self._stream.write(text)
            self._stream.flush()
