"""The progress bar of a ``map``, drawn by tqdm."""

import os
import sys
from typing import Any, TextIO

from balancer.text.run_and_install_commands import how_to_install


def tqdm_class() -> Any:
    """Return the kind of tqdm for a terminal or a notebook. Raise ImportError if it is missing."""
    try:
        from tqdm.auto import tqdm
    except ImportError:
        fix = how_to_install("tqdm")
        raise ImportError(f"a progress bar needs tqdm, which is in the extra 'ui': {fix}") from None
    return tqdm


class ProgressBar:
    """Shows how many calls have ended, and how many of them have failed."""

    def __init__(self, total: int | None) -> None:
        tqdm = tqdm_class()
        self._last_row = _LastRow(sys.stderr) if _is_terminal(sys.stderr) else None
        # Without smoothing, the rate is that since the start, and leaves out ``initial``.
        self._bar = tqdm(total=total, file=self._last_row, dynamic_ncols=True, smoothing=0)

    def show(self, ended: int, failed: int, stored: int) -> None:
        """Draw the bar. Of the ``ended`` calls, ``stored`` have their result from the journal."""
        self._bar.n, self._bar.initial = ended, stored
        self._bar.set_postfix_str(f"{failed} failed")

    def close(self) -> None:
        """Print the bar once more, as an ordinary line."""
        if self._last_row is not None:
            self._last_row.release()
        self._bar.close()


def _is_terminal(stream: TextIO | None) -> bool:
    is_terminal = stream is not None and stream.isatty() and os.environ.get("TERM") != "dumb"
    return is_terminal and os.get_terminal_size(2).lines > 2


class _LastRow:
    """A file that writes into the last row of a terminal, and keeps all other output above it.

    Workers and their subprocesses write to the terminal directly, so no lock could order their
    lines. The terminal is told instead to scroll only its other rows.
    """

    def __init__(self, terminal: TextIO) -> None:
        self._terminal = terminal
        self._rows = 0
        self._is_released = False

    def __getattr__(self, name: str) -> Any:
        return getattr(self._terminal, name)

    def write(self, text: str) -> None:
        if not self._is_released:
            rows = os.get_terminal_size(2).lines
            # Leave the last row: go down, which scrolls there, and up again.
            make_room = "" if rows == self._rows else "\x1b7\x1b[r\x1b8\x1bD\x1b[A"
            self._rows, bar = rows, text.strip("\r\n")
            text = bar and f"{make_room}\x1b7\x1b[1;{rows - 1}r\x1b[{rows};1H\x1b[2K{bar}\x1b8"
        self._terminal.write(text)

    def release(self) -> None:
        """Empty the last row, let it scroll again, and pass all further text on unchanged."""
        self._is_released = True
        self._terminal.write(f"\x1b7\x1b[r\x1b[{self._rows};1H\x1b[2K\x1b8")
