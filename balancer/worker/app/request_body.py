"""Open the body of an HTTP request.

A large one is in a temporary file of the gateway, if that runs on this machine. Only ``_socket`` is
used, because the application may have replaced Python's socket class.
"""

import _socket
import io
import os
import sys
import time
from contextlib import closing
from typing import Any, BinaryIO

from balancer.errors.handler import BadRequest, Decline
from balancer.wire.http_messages import FILE_ANSWER, FILE_QUESTION, FILES_SOCKET, HttpRequest

BUFFER_BYTES = 64 * 1024
SOCKET_WAIT_S, RETRY_S = 5.0, 0.05
"""If the runtime directory was removed, the gateway's socket is back within this time."""
_DESCRIPTOR_BYTES = 4


def open_body(request: HttpRequest, *, is_at_endpoint: bool = False) -> BinaryIO:
    """Return the body as a file. The caller closes it. Raise BadRequest if the gateway has dropped
    the body, because its client has left."""
    if "body" in request:
        return io.BytesIO(request["body"])
    waits_until = time.monotonic() + SOCKET_WAIT_S
    while True:
        try:
            descriptor, _ = ask_for_file(request, 0)
            return _BufferedBody(_BodyFile(descriptor, request["body_bytes"]), BUFFER_BYTES)
        except ConnectionError:
            raise BadRequest("the gateway no longer has the body of this request") from None
        except (FileNotFoundError, PermissionError):
            # The upload was already waiting when the cluster got its first endpoint. Only a worker
            # on the gateway's machine can read it.
            if is_at_endpoint:
                raise Decline from None
            if time.monotonic() >= waits_until:
                raise
            time.sleep(RETRY_S)


def body_bytes_of(request: HttpRequest) -> int:
    """Return the size of the body."""
    return len(request["body"]) if "body" in request else request["body_bytes"]


def ask_for_file(request: HttpRequest, response_bytes: int) -> tuple[int, int]:
    """Return the descriptor and the number of a new file for a response of this size; for 0, of the
    request's body. Raise ConnectionError if there is none."""
    answer, rights = _ask(request, response_bytes, [])
    if not rights or not rights[0][2]:
        raise OSError("the worker cannot open a body: raise its limit of open files")
    descriptor = int.from_bytes(rights[0][2], sys.byteorder)
    os.set_inheritable(descriptor, False)
    return descriptor, FILE_ANSWER.unpack(answer)[0]


def give_file(request: HttpRequest, descriptor: int) -> None:
    """Give the gateway a file to send. Raise OSError if it does not take it."""
    packed = descriptor.to_bytes(_DESCRIPTOR_BYTES, sys.byteorder)
    _ask(request, 0, [(_socket.SOL_SOCKET, _socket.SCM_RIGHTS, packed)])


def _ask(request: HttpRequest, response_bytes: int, given: list[Any]) -> tuple[bytes, list[Any]]:
    directory, token = request["files"]
    with closing(_socket.socket(_socket.AF_UNIX, _socket.SOCK_STREAM)) as gateway:
        gateway.setblocking(True)  # user code may have changed the default timeout
        gateway.connect(os.path.join(directory, os.fsencode(FILES_SOCKET)))
        question = FILE_QUESTION.pack(token, response_bytes)
        gateway.sendmsg([question], given, getattr(_socket, "MSG_NOSIGNAL", 0))
        answer, rights, *_ = gateway.recvmsg(FILE_ANSWER.size, _socket.CMSG_LEN(_DESCRIPTOR_BYTES))
    if not answer:
        raise ConnectionError
    return answer, rights


class _BodyFile(io.RawIOBase):
    """A file with a position of its own. That of the descriptor is shared with other workers."""

    def __init__(self, descriptor: int, size_bytes: int) -> None:
        self.size_bytes = size_bytes
        self._descriptor = descriptor
        self._position = 0

    def readable(self) -> bool:
        return True

    def seekable(self) -> bool:
        return True

    def seek(self, offset: int, whence: int = os.SEEK_SET) -> int:
        self._position = max(0, (0, self._position, self.size_bytes)[whence] + offset)
        return self._position

    def readinto(self, buffer: Any) -> int:
        read_bytes = os.preadv(self._descriptor, [buffer], self._position)
        self._position += read_bytes
        return read_bytes

    def close(self) -> None:
        if not self.closed:
            super().close()
            os.close(self._descriptor)


class _BufferedBody(io.BufferedReader):
    """Allocates no more for a read than the body has, and reads all of it in one step."""

    raw: _BodyFile

    def read(self, size: int | None = -1, /) -> bytes:
        most_bytes = self.raw.size_bytes
        return super().read(most_bytes if size is None or size < 0 else min(size, most_bytes))
