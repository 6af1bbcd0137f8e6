"""The buffer into which a client receives a large answer, and from which it decodes it."""

from functools import cache
from typing import cast

_REUSED_BYTES_MAX = 31 * 1024 * 1024
"""glibc never reuses a block above 32 MiB (DEFAULT_MMAP_THRESHOLD_MAX in mallopt(3))."""


class LargeAnswer:
    """A reply whose last frame has arrived only in part."""

    def __init__(self, id: bytes, size_bytes: int, start: bytearray) -> None:
        reuse_memory(size_bytes.bit_length())
        self._buffer = bytearray(size_bytes)
        self._buffer[: len(start)] = start
        self.missing_bytes = size_bytes - len(start)
        """How many bytes of the last frame have not arrived yet. The socket's reader receives into
        ``missing_part()``, and then subtracts the number of bytes that it got."""
        self.frames = id, b"", cast(bytes, self._buffer)

    def missing_part(self) -> memoryview:
        return memoryview(self._buffer)[-self.missing_bytes :]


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
