"""Tune glibc malloc for large payloads, so that freed memory is reused.

By default, glibc soon returns a large freed block to the kernel. Every page of the next block then
has to be mapped and zeroed again. For payloads of 1 MB this took a fifth of all processor time.
Without mallopt (macOS, musl), nothing is changed.
"""

import ctypes
import os

KEPT_BYTES_MAX = 64 * 1024 * 1024
"""How much free memory may stay at the end of the heap before it is returned to the kernel. A
request of the largest size that is allowed by default (``max_body``) frees three blocks of 16 MiB,
and all three should stay.
"""
KEPT_BYTES_IF_SCARCE = 32 * 1024 * 1024
"""The value that replaces KEPT_BYTES_MAX where memory matters more than speed. That applies to a
worker with a memory limit. It also applies to a worker that runs several requests at once
(``concurrency``), because glibc gives threads their own heaps, and each heap keeps this much.
"""
MAPPED_BYTES_MIN = 32 * 1024 * 1024
"""From this size on, a block is mapped separately and returned to the kernel when it is freed."""

# Two parameters of mallopt(3), with their numbers from malloc.h.
_M_TRIM_THRESHOLD = -1
_M_MMAP_THRESHOLD = -3


def keep_freed_memory(*, is_scarce: bool = False) -> None:
    """Make malloc keep freed memory in the heap for reuse. Change nothing if the user has tuned
    malloc through environment variables.
    """
    is_set = any(name.startswith("MALLOC_") or name == "GLIBC_TUNABLES" for name in os.environ)
    mallopt = getattr(ctypes.CDLL(None), "mallopt", None)
    if mallopt is None or is_set:
        return
    mallopt(_M_TRIM_THRESHOLD, KEPT_BYTES_IF_SCARCE if is_scarce else KEPT_BYTES_MAX)
    mallopt(_M_MMAP_THRESHOLD, MAPPED_BYTES_MIN)


def return_freed_memory() -> None:
    """Return all free pages to the kernel, also those in the middle of the heap."""
    if malloc_trim := getattr(ctypes.CDLL(None), "malloc_trim", None):
        malloc_trim(ctypes.c_size_t(0))
