"""Hand large parts of a response to a gateway on this machine in a file, and not in messages."""

import os
from collections.abc import Sequence
from contextlib import closing, suppress

from balancer.wire.http_messages import FileRange, HttpRequest
from balancer.worker.app.request_body import BUFFER_BYTES, ask_for_file

MESSAGE_BYTES_MAX = 256 * 1024
"""Up to this size, a message costs less than a file."""


class ResponseFile:
    """A temporary file of the gateway, with ``places`` of ``place_bytes`` each that are written in
    turn. A stream needs two, because the gateway reads one chunk while it waits for the next."""

    def __init__(self, request: HttpRequest, place_bytes: int, places: int) -> None:
        self._request = request
        self._place_bytes, self._size_bytes = place_bytes, place_bytes * places
        self._is_usable = "files" in request
        self._descriptor: int | None = None
        self._number = self._start = 0

    def write(self, parts: Sequence[bytes | memoryview]) -> FileRange | None:
        """Write the parts to the next place, and return that. Return None if they are to travel in
        the message, because they are small or there is no room."""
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
            if is_first:  # the gateway keeps the file until the request has ended
                os.ftruncate(self._descriptor, 0)
            raise

    def close(self) -> None:
        descriptor, self._descriptor, self._is_usable = self._descriptor, None, False
        if descriptor is not None:
            with suppress(OSError):
                os.close(descriptor)


def whole_body(request: HttpRequest, parts: Sequence[bytes | memoryview]) -> bytes | FileRange:
    """Return what stands for the body in a whole response."""
    size_bytes = sum(map(len, parts))
    if size_bytes <= MESSAGE_BYTES_MAX:
        return b"".join(parts)
    with closing(ResponseFile(request, size_bytes, places=1)) as file:
        return file.write(parts) or b"".join(parts)
