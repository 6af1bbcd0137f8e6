"""The progress bar of a ``map``, drawn by tqdm: in a terminal, a notebook or a log file."""

import os
import sys
from contextlib import suppress
from time import monotonic
from typing import Any

from balancer.system.text.run_and_install_commands import how_to_install

_FORMAT = "{l_bar}{bar}| {n_fmt}/{total_fmt}{postfix} [{elapsed}<{remaining}, {rate_fmt}]"
"""The failures stand before the times, because a narrow terminal cuts off the end."""
_NO = ("", "0", "f", "false", "n", "no", "none", "null", "off")
"""The values of ``TQDM_DISABLE`` with which tqdm shows its own bars."""


def is_bar_disabled() -> bool:
    """Return True if the user has turned off all bars with tqdm's variable ``TQDM_DISABLE``."""
    return os.environ.get("TQDM_DISABLE", "").strip().lower() not in _NO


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
    The bar therefore fills its row exactly, which makes the terminal begin a new row for any other
    text. It changes no mode of the terminal, because a killed program could not change that back.
    """

    def __init__(self, total: int | None) -> None:
        self._tqdm, self._total, self._stream = tqdm_class(), total, sys.stderr
        self._format = _FORMAT if total else None
        self._began_at = monotonic()
        self._counts = self._logged_counts = (0, 0, 0)
        self._next_log_s = 1.0
        self._in_notebook = None
        self._is_disabled = is_bar_disabled()
        if not self._is_disabled and type(self._stream).__module__.startswith("ipykernel"):
            # Without smoothing, the rate is that since the start, and leaves out ``initial``.
            self._in_notebook = self._tqdm(total=total, bar_format=self._format, smoothing=0)

    def show(self, ended: int, failed: int, stored: int) -> None:
        """Draw the bar. Of the ``ended`` calls, ``stored`` have their result from the journal."""
        self._counts = ended, failed, stored
        if self._in_notebook is not None:
            self._in_notebook.n, self._in_notebook.initial = ended, stored
            self._in_notebook.set_postfix_str(f"{failed} failed")
        elif columns := self._terminal_columns():
            self._write(f"\r{self._text(columns):{columns}}")
        elif self._counts != self._logged_counts and self._elapsed_s() >= self._next_log_s:
            # The pauses grow, so that a whole night adds about a hundred lines to a log.
            self._logged_counts, self._next_log_s = self._counts, self._elapsed_s() * 1.1 + 1
            self._write(f"{self._text(None)}\n")

    def close(self) -> None:
        """Print the bar once more, as an ordinary line."""
        if self._in_notebook is not None:
            self._in_notebook.close()
            self._stream.flush()
        elif columns := self._terminal_columns():
            self._write(f"\r{self._text(columns):{columns}}\n")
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

    def _terminal_columns(self) -> int:
        """Return the width of the terminal, or 0 if there is none whose row the bar may redraw."""
        try:
            descriptor = self._stream.fileno()
            columns = os.get_terminal_size(descriptor).columns
        except AttributeError, OSError, ValueError:
            return 0
        with suppress(OSError):  # It need not be the controlling terminal.
            if os.tcgetpgrp(descriptor) != os.getpgrp():
                return 0  # The program runs in the background, and the row has the shell's prompt.
        return 0 if os.environ.get("TERM") == "dumb" else columns

    def _write(self, text: str) -> None:
        if self._is_disabled:
            return
        # One write, so that no other process's text gets into it. The map outlasts its stderr.
        with suppress(AttributeError, OSError, ValueError):
            self._stream.write(text)
            self._stream.flush()
