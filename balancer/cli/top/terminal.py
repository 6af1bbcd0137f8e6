"""Control the terminal: switch it to single keys and a full screen, and draw without blocking."""

import contextlib
import os
import select
import termios
import time

_ENTER = "\x1b[?1049h\x1b[?25l\x1b[?7l\x1b[?2004h\x1b[H\x1b[2J"
"""Alternate screen, no cursor, no line wrapping, bracketed paste, clear."""
_LEAVE = "\x1b[?2004l\x1b[?7h\x1b[?25h\x1b[0m\x1b[?1049l"
LEAVE_TIMEOUT_S = 1.0


class Terminal:
    """The user's terminal. ``leave`` restores its original state; ``enter`` can follow again."""

    def __init__(self, input_fd: int, output_fd: int) -> None:
        self.input_fd = input_fd
        self.output_fd = _reopened(output_fd)
        self._original_attributes = termios.tcgetattr(input_fd)
        self._is_entered = False
        self._unwritten = b""
        self._shown: list[str] = []

    @property
    def is_behind(self) -> bool:
        """True if some output is not written yet. Call ``flush`` when the terminal is writable."""
        return bool(self._unwritten)

    def size(self) -> tuple[int, int]:
        """Return the columns and lines, or 80 and 24 if the terminal does not know its size."""
        columns = lines = 0
        with contextlib.suppress(OSError):
            columns, lines = os.get_terminal_size(self.output_fd)
        return columns or 80, lines or 24

    def enter(self) -> None:
        """Deliver each key immediately and without echo, and switch to the alternate screen."""
        attributes = termios.tcgetattr(self.input_fd)
        # ISIG stays set: Ctrl-C and Ctrl-Z send signals, as usual.
        attributes[3] &= ~(termios.ICANON | termios.ECHO)
        attributes[6][termios.VMIN], attributes[6][termios.VTIME] = 1, 0
        self._is_entered = True
        termios.tcsetattr(self.input_fd, termios.TCSANOW, attributes)
        self._shown = []
        self._write(_ENTER)

    def leave(self) -> None:
        """Restore the terminal. May be called repeatedly.

        Waits at most LEAVE_TIMEOUT_S for a terminal that accepts no output.
        """
        if not self._is_entered:
            return
        self._is_entered = False
        with contextlib.suppress(OSError, termios.error):
            self._write(_LEAVE)
            give_up_at = time.monotonic() + LEAVE_TIMEOUT_S
            while self._unwritten and _is_writable(self.output_fd, give_up_at):
                self.flush()
        with contextlib.suppress(termios.error):
            termios.tcsetattr(self.input_fd, termios.TCSANOW, self._original_attributes)

    def redraw_all(self) -> None:
        """Make the next ``draw`` write every line. After a change of size the terminal's content is
        undefined."""
        self._shown = []

    def draw(self, lines: list[str]) -> None:
        """Show the lines, each as wide as the terminal. Only changed lines are written."""
        if len(lines) != len(self._shown):
            self._shown = [""] * len(lines)
            self._write("\x1b[2J")
        changed = [
            f"\x1b[{number};1H{line}"
            for number, (line, shown) in enumerate(zip(lines, self._shown, strict=True), 1)
            if line != shown
        ]
        self._shown = lines
        if changed:
            # Synchronized output: terminals that support it show all changes at the same time.
            self._write(f"\x1b[?2026h{''.join(changed)}\x1b[?2026l")

    def flush(self) -> None:
        """Write as much as the terminal accepts.

        If the terminal is gone, the output is discarded. Reading from it will report the error.
        """
        try:
            while self._unwritten:
                self._unwritten = self._unwritten[os.write(self.output_fd, self._unwritten) :]
        except BlockingIOError:
            pass
        except OSError:
            self._unwritten = b""

    def _write(self, text: str) -> None:
        self._unwritten += text.encode(errors="replace")
        self.flush()


def _reopened(terminal_fd: int) -> int:
    """Open the terminal a second time, in non-blocking mode.

    O_NONBLOCK belongs to the open file description, which is shared with the shell. Setting it
    there would affect the shell, too.
    """
    flags = os.O_RDWR | os.O_NONBLOCK | os.O_NOCTTY | os.O_CLOEXEC
    try:
        return os.open(os.ttyname(terminal_fd), flags)
    except OSError:  # the terminal has no name in some containers
        return os.open("/dev/tty", flags)


def _is_writable(fd: int, give_up_at: float) -> bool:
    return bool(select.select([], [fd], [], max(0.0, give_up_at - time.monotonic()))[1])
