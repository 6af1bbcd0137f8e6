"""Detect that this process is a child that the handler has forked.

A handler that forks may return in both processes, and the child must not use the worker's sockets.
The worker checks that after every request, so the check must be cheap. It keeps a flag in a page of
memory that the kernel clears in every child, even one that C code has forked (MADV_WIPEONFORK in
madvise(2)). Reading that flag needs no system call.
"""

import contextlib
import mmap
import os
import sys

_MADV_WIPEONFORK = 18


class _Pid:
    """A substitute for the memory page with the flag, on systems without MADV_WIPEONFORK. Like the
    page, it gives 1 at index 0 in the worker, and 0 in a child. It finds that out by getpid()."""

    def __init__(self) -> None:
        self._pid = os.getpid()

    def __getitem__(self, index: int) -> int:
        return int(os.getpid() == self._pid)

    def __setitem__(self, index: int, value: int) -> None:
        self._pid = os.getpid()


def _make_page() -> mmap.mmap | _Pid:
    if sys.platform == "linux":
        with contextlib.suppress(OSError):  # Linux before 4.14 has no MADV_WIPEONFORK
            page = mmap.mmap(-1, mmap.PAGESIZE, flags=mmap.MAP_PRIVATE | mmap.MAP_ANONYMOUS)
            page.madvise(_MADV_WIPEONFORK)
            page[0] = 1
            return page
    return _Pid()


is_original = _make_page()
"""``is_original[0]`` is 1 in the worker process and 0 in a child forked from it."""


def mark_as_worker() -> None:
    """Declare that this process is a worker. With ``--preload``, workers are forked from a process
    that has loaded the handler, and would otherwise be taken for children of user code."""
    is_original[0] = 1


def is_forked_child() -> bool:
    """Return True if this process is not the worker, but a child that user code has forked."""
    return not is_original[0]


def exit_if_forked() -> None:
    """End this process if it is a child that user code has forked. Call this when user code has
    returned, because only the parent may reply."""
    # This repeats ``is_forked_child`` inline, to save a function call for every request.
    if not is_original[0]:
        os._exit(0)
