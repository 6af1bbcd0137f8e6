"""Send whole messages over a Unix socket between the balancer and a local worker.

ZeroMQ wakes two threads on each side for every message; this stream wakes only the receiver. The
ZeroMQ connection to the same worker stays open. It does the handshake, detects a frozen peer and
carries large requests and their replies.

Only ``_socket`` is imported, not ``socket``. This saves each worker a third of a megabyte. It also
keeps the stream independent of user code that replaces Python's socket class.
"""

import sys
from collections.abc import Sequence

from balancer.process.assumptions import assumption
from balancer.wire.encoding import LARGE_BYTES, WireError
from balancer.wire.size_limits import worker_frame_bytes_max
from balancer.wire.unix_stream_frames import Assembler, encode, encode_head

with assumption("there is no module _socket with a class socket"):
    import _socket
    from _socket import socket as _Socket

BUFFER_BYTES = 4 * LARGE_BYTES
"""The size of the socket's kernel buffers. It is large enough that the kernel accepts any request
for this stream in one call, so the balancer never has to wait to send."""
_CHUNK_BYTES = LARGE_BYTES + 8192
_CHUNKS_MAX = 16
"""The most further reads that one call of ``assemble`` makes. What a dead peer can have left in the
kernel's buffer takes fewer reads than this."""
_RESET_MEANS_UNREAD = sys.platform == "linux"
"""True if a connection reset proves that the peer has not read our last message. Linux resets a
Unix connection if the peer closes it with unread data (unix_release_sock in af_unix.c)."""
_DONTWAIT: int = _socket.MSG_DONTWAIT
# Writing to a closed socket must not raise SIGPIPE. Python ignores that signal, but user code may
# have restored its default action, which ends the process. On a system without this flag, that can
# still happen.
_NOSIGNAL: int = getattr(_socket, "MSG_NOSIGNAL", 0)


class Stream:
    """A Unix socket that carries whole messages between the balancer and a worker. Both ends take
    turns: after sending, read the reply before sending again."""

    def __init__(self, connection: _Socket, max_body_bytes: int) -> None:
        connection.setblocking(True)  # user code may have changed the default timeout
        for side in (_socket.SO_SNDBUF, _socket.SO_RCVBUF):
            connection.setsockopt(_socket.SOL_SOCKET, side, BUFFER_BYTES)
        self.has_ended = False
        """True if the peer is gone or has sent invalid data. The owner must then close the
        stream."""
        self.has_begun = False
        """True while a message has arrived only in part. The next bytes that are read continue it,
        and must not be taken for a new message."""
        self.was_unread = False
        """True if it is certain that the peer closed the connection without reading the last
        message that was sent to it."""
        self._connection = connection
        self._receive = connection.recv
        self._send, self._send_all = connection.send, connection.sendall
        self._take = Assembler(worker_frame_bytes_max(max_body_bytes)).take

    def fileno(self) -> int:
        return self._connection.fileno()

    def receive(self) -> list[bytes] | None:
        """Return the next message if it is complete. Otherwise, or if the stream has ended, return
        None."""
        chunk = self.receive_chunk()
        return self.assemble(chunk) if chunk is not None else None

    def receive_chunk(self) -> bytes | None:
        """Return the bytes that have arrived, or None if there are none or the stream has ended.

        Pass the bytes to ``assemble``. A caller may skip that only if ``has_begun`` is False and it
        has checked that the bytes are exactly one complete message.
        """
        if self.has_ended:
            return None
        try:
            chunk = self._receive(_CHUNK_BYTES, _DONTWAIT)
        except BlockingIOError:
            return None
        except OSError as error:
            self.was_unread = _RESET_MEANS_UNREAD and isinstance(error, ConnectionResetError)
            chunk = b""
        self.has_ended = not chunk
        return chunk or None

    def assemble(self, chunk: bytes) -> list[bytes] | None:
        """Add received bytes to the current message, and read more if they have arrived. Return its
        frames once it is complete, else None."""
        frames: list[bytes] | None = None
        try:
            frames = self._take(chunk)
            # The number of reads is limited. If more data is left, the socket stays readable and
            # the caller comes back.
            for _ in range(_CHUNKS_MAX):
                next_chunk = self.receive_chunk() if frames is None else None
                if next_chunk is None:
                    break
                frames = self._take(next_chunk)
        except WireError:
            self.has_ended = True
        self.has_begun = frames is None
        return frames

    def offer(self, frames: Sequence[bytes]) -> bool:
        """Send a message of at most LARGE_BYTES without blocking. Return False if the peer is gone
        and certainly did not get it."""
        return self.offer_message(encode(frames))

    def offer_message(self, message: bytes) -> bool:
        """Send an encoded message without blocking. Return False if the peer is gone and certainly
        did not get it."""
        try:
            is_sent = self._send(message, _DONTWAIT | _NOSIGNAL) == len(message)
        except OSError:
            is_sent = False
        if not is_sent:
            self.has_ended = True
        return is_sent

    def send_message(self, message: bytes) -> None:
        """Send an encoded message and block until it is sent. If the peer is gone, it is
        dropped."""
        try:
            self._send_all(message, _NOSIGNAL)
        except OSError:
            self.has_ended = True

    def send(self, frames: Sequence[bytes]) -> None:
        """Send a message and block until it is sent. If the peer is gone, the message is
        dropped."""
        try:
            if sum(map(len, frames)) < LARGE_BYTES:
                self._send_all(encode(frames), _NOSIGNAL)
            else:
                for part in (encode_head(frames), *frames):
                    self._send_all(part, _NOSIGNAL)
        except OSError:
            self.has_ended = True

    def close(self) -> None:
        self._connection.close()


def connect(path: str, max_body_bytes: int) -> Stream:
    """Connect the balancer to a worker that listens at this path. Raise OSError if the worker does
    not listen or no descriptor is left."""
    connection = _Socket(_socket.AF_UNIX, _socket.SOCK_STREAM)
    try:
        # Do not block if a hung or frozen worker has a full backlog.
        connection.setblocking(False)
        connection.connect(path)
        return Stream(connection, max_body_bytes)
    except BaseException:
        connection.close()
        raise
