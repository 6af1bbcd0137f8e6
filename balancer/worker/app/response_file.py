"""Pass large parts of a response to the HTTP gateway in a temporary file instead of in messages.

This works only if the gateway runs on the same machine.
"""

import os
from collections.abc import Sequence
from contextlib import closing, suppress

from balancer.protocol.wire.http_messages import FileRange, HttpRequest
from balancer.worker.app.request_body import BUFFER_BYTES, ask_for_file

MESSAGE_BYTES_MAX = 256 * 1024
"""Data up to this size is sent in the message itself, because that costs less than a file."""


class ResponseFile:
    """A temporary file that the worker writes and the gateway reads.

    The file has ``places`` regions of ``place_bytes`` each, which are written in turn. A stream
    needs two, because the gateway still reads one chunk while the worker writes the next.
    """

    def __init__(self, request: HttpRequest, place_bytes: int, places: int) -> None:
        self._request = request
        self._place_bytes, self._size_bytes = place_bytes, place_bytes * places
        self._is_usable = "files" in request
        self._descriptor: int | None = None
        self._number = self._start = 0

    def write(self, parts: Sequence[bytes | memoryview]) -> FileRange | None:
        """Write the parts to the next region of the file, and return the file's number, the offset
        and the size. Return None if the parts must be sent in the message instead, because they are
        small or the file cannot be used."""
        size_bytes = sum(map(len, parts))
        if size_bytes <= MESSAGE_BYTES_MAX or not self._is_usable:
            return None
        try:
            self._write(parts)
        except OSError:
            self._is_usable = False
            return None
        start, self._start = self._start, (self._start + self._place_bytes) % self._size_bytes
        return self._number, start, size_bytes

    def _write(self, parts: Sequence[bytes | memoryview]) -> None:
        is_first = self._descriptor is None
        if self._descriptor is None:
            self._descriptor, self._number = ask_for_file(self._request, self._size_bytes)
        try:
            with open(self._descriptor, "wb", BUFFER_BYTES, closefd=False) as file:
                file.seek(self._start)
                file.writelines(parts)
        except OSError:
            # Free the space that was written, because the gateway keeps the file until the request
            # has ended. After the first write that is not safe: the gateway may still read an
            # earlier chunk.
            if is_first:
                os.ftruncate(self._descriptor, 0)
            raise

    def close(self) -> None:
        descriptor, self._descriptor, self._is_usable = self._descriptor, None, False
        if descriptor is not None:
            with suppress(OSError):
                os.close(descriptor)


def whole_body(request: HttpRequest, parts: Sequence[bytes | memoryview]) -> bytes | FileRange:
    """Return the body for a response that is sent in one reply: the bytes themselves, or for a
    large body, its place in a temporary file."""
    size_bytes = sum(map(len, parts))
    if size_bytes <= MESSAGE_BYTES_MAX:
        return b"".join(parts)
    with closing(ResponseFile(request, size_bytes, places=1)) as file:
        return file.write(parts) or b"".join(parts)
