"""Notice that the terminal of the launcher was closed."""

import os


class Terminal:
    """The controlling terminal, if there was one at the start."""

    def __init__(self) -> None:
        self._was_there_at_start = _has_terminal()

    @property
    def is_gone(self) -> bool:
        """True if the terminal was closed. The kernel reports that with SIGHUP, which also asks for
        a reload."""
        return self._was_there_at_start and not _has_terminal()


def _has_terminal() -> bool:
    try:
        os.close(os.open("/dev/tty", os.O_RDWR | os.O_NOCTTY))
    except OSError:
        return False
    return True
