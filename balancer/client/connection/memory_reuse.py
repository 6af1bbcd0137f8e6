"""Keep a client from faulting in fresh memory for each large answer."""

from functools import cache

_REUSED_BYTES_MAX = 31 * 1024 * 1024
"""glibc never reuses a block above 32 MiB (DEFAULT_MMAP_THRESHOLD_MAX in mallopt(3))."""


@cache
def reuse_memory(size_bits: int) -> None:
    """Make glibc keep freed memory for reuse, for calls whose answer has up to ``2 ** size_bits``
    bytes. This allocates and frees one larger block, without touching its pages.

    A call needs three blocks: the packed request, the answer, and the decoded result. glibc gives
    free memory back to the kernel once there is twice as much as the largest block that was ever
    freed (mallopt(3), M_TRIM_THRESHOLD). Each call would then fault all three in again, which takes
    longer than the rest of the call.
    """
    bytes(min(2 << size_bits, _REUSED_BYTES_MAX))
