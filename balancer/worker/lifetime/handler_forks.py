"""Detect that this process is a child forked by the handler. It must not use the worker's sockets.

If a handler forks, it may return in both processes. The kernel clears a page in every child,
however it was forked (MADV_WIPEONFORK in madvise(2)). Reading the page needs no system call.
"""

import contextlib
import mmap
import os
import sys

_MADV_WIPEONFORK = 18


class _Pid:
    """Detects a forked child by getpid(), on systems without the cheaper MADV_WIPEONFORK."""

    def __init__(self) -> None:
        self._pid = os.getpid()

    def __getitem__(self, index: int) -> int:
        return int(os.getpid() == self._pid)

    def __setitem__(self, index: int, value: int) -> None:
        self._pid = os.getpid()


def _make_page() -> mmap.mmap | _Pid:
    if sys.platform == "linux":
        with contextlib.suppress(OSError):  # before Linux 4.14
            page = mmap.mmap(-1, mmap.PAGESIZE, flags=mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS)
            page.madvise(_MADV_WIPEONFORK)
            page[0] = 1
            return page
    return _Pid()


is_original = _make_page()
"""``is_original[0]`` is 1 in the worker process and 0 in a child forked from it."""


def exit_if_forked() -> None:
    """End this process if user code has returned in a child that it forked. Only the parent
    replies. Loops that run for each request read ``is_original`` themselves, to save the call."""
    if not is_original[0]:
        os._exit(0)
