"""Open the body of an HTTP request, and exchange file descriptors with the HTTP gateway.

A small body arrives in the request itself. If the gateway runs on this machine, it keeps a large
body in a temporary file, and passes the descriptor over a Unix socket. This module uses ``_socket``
and not ``socket``, because the application may have replaced Python's socket class.
"""

import _socket
import io
import os
import sys
import time
from contextlib import closing
from typing import Any, BinaryIO

from balancer.errors.handler import BadRequest, Decline
from balancer.protocol.net.send_errors import is_peer_gone
from balancer.protocol.wire.http_messages import (
    FILE_ANSWER,
    FILE_QUESTION,
    FILES_SOCKET,
    HttpRequest,
)

BUFFER_BYTES = 64 * 1024
SOCKET_WAIT_S, RETRY_S = 5.0, 0.05
"""How long to keep trying to reach the gateway's socket, and the pause between two tries. If the
cluster's runtime directory was removed, the gateway creates the socket again within that time."""
_DESCRIPTOR_BYTES = 4


def open_body(request: HttpRequest, *, is_at_endpoint: bool = False) -> BinaryIO:
    """Return the body as a file. The caller closes it. Raise BadRequest if the gateway has dropped
    the body, because its client has left. ``is_at_endpoint`` says that the cluster has not started
    this worker, which may therefore be on another machine. If such a worker cannot reach the
    gateway's socket, raise Decline, which sends the request to another worker."""
    if "body" in request:
        return io.BytesIO(request["body"])
    waits_until = time.monotonic() + SOCKET_WAIT_S
    while True:
        try:
            descriptor, _ = ask_for_file(request, 0)
            return _BufferedBody(_BodyFile(descriptor, request["body_bytes"]), BUFFER_BYTES)
        except FileNotFoundError, PermissionError:
            # The gateway's socket cannot be reached, perhaps because this worker is on another
            # machine. That happens if the gateway had put the body into a file before the cluster
            # got its first remote worker. Decline in that case, so that a worker on the gateway's
            # machine gets the request.
            if is_at_endpoint:
                raise Decline from None
            if time.monotonic() >= waits_until:
                raise
            time.sleep(RETRY_S)
        except OSError as error:
            if is_peer_gone(error):
                raise BadRequest(
                    "the request's body cannot be read, because the HTTP gateway no longer has "
                    "the body"
                ) from None
            raise


def body_bytes_of(request: HttpRequest) -> int:
    """Return the size of the body."""
    return len(request["body"]) if "body" in request else request["body_bytes"]


def ask_for_file(request: HttpRequest, response_bytes: int) -> tuple[int, int]:
    """Get a file from the gateway, and return its descriptor and the number by which the gateway
    knows it among the files of this request.

    If ``response_bytes`` is 0, the file holds the request's body. Otherwise it is a new file for a
    response of that size. Raise ConnectionError if the gateway gives no file.
    """
    answer, rights = _ask(request, response_bytes, [])
    if not rights or not rights[0][2]:
        raise OSError(
            "the worker cannot open the temporary file of an HTTP body: raise the worker's limit "
            "of open files"
        )
    descriptor = int.from_bytes(rights[0][2], sys.byteorder)
    os.set_inheritable(descriptor, False)
    return descriptor, FILE_ANSWER.unpack(answer)[0]


def give_file(request: HttpRequest, descriptor: int) -> None:
    """Pass the gateway the descriptor of a file that it is to send as the response's body. Raise
    OSError if the gateway does not accept it."""
    packed = descriptor.to_bytes(_DESCRIPTOR_BYTES, sys.byteorder)
    _ask(request, 0, [(_socket.SOL_SOCKET, _socket.SCM_RIGHTS, packed)])


def _ask(request: HttpRequest, response_bytes: int, given: list[Any]) -> tuple[bytes, list[Any]]:
    directory, token = request["files"]
    with closing(_socket.socket(_socket.AF_UNIX, _socket.SOCK_STREAM)) as gateway:
        gateway.setblocking(True)  # user code may have changed the default timeout of sockets
        gateway.connect(os.path.join(directory, os.fsencode(FILES_SOCKET)))
        question = FILE_QUESTION.pack(token, response_bytes)
        gateway.sendmsg([question], given, getattr(_socket, "MSG_NOSIGNAL", 0))
        answer, rights, *_ = gateway.recvmsg(FILE_ANSWER.size, _socket.CMSG_LEN(_DESCRIPTOR_BYTES))
    if not answer:
        raise ConnectionError
    return answer, rights


class _BodyFile(io.RawIOBase):
    """Reads a request's body from a descriptor, and keeps the read position itself. The
    descriptor's own position is shared with other workers that were given the same body."""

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
    """A buffered reader that limits each ``read`` to the size of the body. So a large ``size``
    allocates no more memory than the body needs, and ``read()`` gets the whole body in one step."""

    raw: _BodyFile

    def read(self, size: int | None = -1, /) -> bytes:
        most_bytes = self.raw.size_bytes
        return super().read(most_bytes if size is None or size < 0 else min(size, most_bytes))
