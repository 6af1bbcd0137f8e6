"""Receive messages on two REP sockets: that of libzmq for any ZeroMQ client, and our own,
*the stream*, for the balancer of the same cluster."""

import _socket
import os
import select
import time
from collections.abc import Sequence
from errno import EMFILE, ENFILE
from select import POLLHUP, POLLIN
from typing import Any, Protocol

from balancer.net.req_rep_stream import RepStream
from balancer.process.assumptions import private
from balancer.wire.encoding import Blob
from balancer.worker.lifetime.stop_signal import StopSignal
from balancer.worker.sockets.rep_socket import RepSocket

POLL_TIMEOUT_MS = 1000
"""The longest time that one poll waits. A stop signal normally wakes the poll through a pipe. User
code may have closed or reused that pipe's descriptor, so the worker also checks this often."""
NO_DESCRIPTORS_PAUSE_S = 0.1
_BACKLOG = 16
_NO_DESCRIPTOR = -1


class Poll(Protocol):
    """The methods of ``select.poll()`` that a worker needs in order to wait for messages."""

    def register(self, source: Any, events: int, /) -> None: ...
    def unregister(self, descriptor: int, /) -> None: ...
    def poll(self, timeout_ms: int, /) -> list[tuple[int, int]]: ...


class Inbox:
    """Receives a worker's messages from its sockets, one at a time. ``send`` the reply to each
    message before you receive the next."""

    def __init__(
        self,
        rep: RepSocket,
        stream_path: str | None,
        max_body_bytes: int,
        stop: StopSignal,
        poll: Poll | None = None,
    ) -> None:
        """Prepare to receive on the ZeroMQ socket and, if given, on a Unix socket at
        ``stream_path``. ``poll`` replaces ``select.poll()``. Raise OSError if listening fails."""
        self._rep = rep
        self._stop = stop
        self._max_body_bytes = max_body_bytes
        self._must_check_rep = True
        """True if the REP socket must be read without waiting for its descriptor. ZeroMQ's
        descriptor signals only changes, so another message may wait unsignalled after one was read.
        """
        self._listener = _listen(stream_path) if stream_path is not None else None
        self._stream: RepStream | None = None
        self._sender: RepSocket | RepStream = rep
        """The socket that the last message came from, and on which its reply is sent."""
        self._rep_fd, self._stream_fd = rep.fileno(), _NO_DESCRIPTOR
        self._only_stream_ready: list[tuple[int, int]] | None = None
        """The result of a poll in which only the stream is readable. That is the usual result,
        and ``receive`` recognises it by one comparison with this list."""
        self._poll: Poll = select.poll() if poll is None else poll
        for source in (stop, rep, rep.refusals, self._listener):
            if source is not None:
                self._poll.register(source, POLLIN)

    def receive(self, timeout_ms: int | None = None) -> bytes | Sequence[Blob] | None:
        """Wait for the next message and return it. Return None once the stop signal has come.

        With ``timeout_ms``, ignore the stop signal, and return None if no message has come in that
        time.

        The message is either a list of frames or raw bytes from the stream. The bytes are the
        start of a message, and almost always all of it. ``assemble`` splits them into frames.
        """
        if self._stream is not None and self._stream.has_ended:
            # The stream has failed, perhaps in the middle of a reply. Closing it tells the
            # balancer at once that the rest will not come.
            self._close_stream()
        wait_ms = POLL_TIMEOUT_MS if timeout_ms is None else timeout_ms
        while not self._stop.is_given or timeout_ms is not None:
            events = self._poll.poll(0 if self._must_check_rep else wait_ms)
            if not events and timeout_ms is not None and not self._must_check_rep:
                break
            stream = self._stream
            is_only_stream = events == self._only_stream_ready and not self._must_check_rep
            if is_only_stream and stream is not None and stream.receiver.is_between_messages:
                chunk = stream.receive_chunk()
                if chunk is not None:
                    self._sender = stream
                    return chunk
            ready = dict(events)
            frames = self._receive_from_ready(ready)
            if frames is not None:
                return frames
            if self._stop.fileno() in ready:
                self._stop.clear()
            if ready and self._rep.refusals is not None:
                self._rep.refusals.write()
            if self._listener is not None and self._listener.fileno() in ready:
                self._accept(self._listener)
            if timeout_ms is not None:
                break
        return None

    def send(self, reply: bytes | list[bytes]) -> None:
        """Send the reply to the sender of the last message, or drop it if that sender is gone. A
        reply over the stream may be given as already encoded bytes."""
        sender = self._sender
        if isinstance(reply, bytes):
            assert isinstance(sender, RepStream)
            sender.send_message(reply)
        else:
            sender.send(reply)

    def assemble(self, chunk: bytes) -> Sequence[Blob] | None:
        """Return the frames of a message that begins with these bytes, or None if it is
        incomplete."""
        return self._stream.assemble(chunk) if self._stream is not None else None

    def _receive_from_ready(self, ready: dict[int, int]) -> Sequence[Blob] | None:
        """Read the next message from the sockets that are ``ready``, or return None. If both have a
        message, take the socket that was not served last, so that neither waits for long."""
        frames = None
        if self._rep_fd in ready and not self._must_check_rep:
            frames = self._receive_from_rep()
        if frames is None and self._stream_fd in ready:
            frames = self._receive_from_stream(ready[self._stream_fd])
        if frames is None and self._must_check_rep:
            frames = self._receive_from_rep()
        return frames

    def _receive_from_rep(self) -> Sequence[Blob] | None:
        frames = self._rep.receive()
        self._must_check_rep = frames is not None
        self._sender = self._rep
        return frames

    # --- the stream -------------------------------------------------------------------------------

    def _receive_from_stream(self, events: int) -> Sequence[Blob] | None:
        stream = self._stream
        assert stream is not None
        # If the balancer has hung up, do not read its request, because no reply could reach it.
        frames = None if events & POLLHUP else stream.receive()
        if events & POLLHUP or stream.has_ended:
            self._close_stream()
        self._sender = stream
        return frames

    def _accept(self, listener: _socket.socket) -> None:
        """Accept a connection and close the previous one, because a new balancer has replaced the
        old one. The path is in a private directory, so no other user can connect."""
        self._close_stream()
        try:
            descriptor, _ = private(listener, "_accept")()
        except OSError as error:
            if error.errno not in (EMFILE, ENFILE):
                raise
            # User code has used up all file descriptors, and may close some later. The listener
            # stays readable, so without a pause the worker would spin.
            time.sleep(NO_DESCRIPTORS_PAUSE_S)
            return
        self._stream = RepStream(_socket.socket(fileno=descriptor), self._max_body_bytes)
        self._stream_fd = self._stream.fileno()
        self._only_stream_ready = [(self._stream_fd, POLLIN)]
        self._poll.register(self._stream_fd, POLLIN)

    def _close_stream(self) -> None:
        if self._stream is not None:
            self._poll.unregister(self._stream_fd)
            self._stream.close()
            self._stream, self._stream_fd, self._only_stream_ready = None, _NO_DESCRIPTOR, None

    def close(self) -> None:
        """Close the stream and its listener, so that the balancer sends no more requests
        there. The REP socket stays open."""
        self._close_stream()
        if self._listener is not None:
            self._listener.close()


def _listen(path: str) -> _socket.socket:
    # This module uses the private ``_socket``, because ``socket`` is slow to import and user code
    # may replace its class. Check here that ``_accept`` exists, so that a Python without it fails
    # when the worker starts, and not at the first connection.
    private(_socket.socket, "_accept")
    listener = _socket.socket(_socket.AF_UNIX, _socket.SOCK_STREAM)
    listener.setblocking(False)
    umask = os.umask(0o177)
    try:
        listener.bind(path)
        listener.listen(_BACKLOG)
    except OSError:
        listener.close()
        raise
    finally:
        os.umask(umask)
    return listener
