"""A connected socket that never blocks, with a buffer for what it could not send yet."""

import select
import socket
from collections.abc import Callable
from contextlib import suppress
from selectors import EVENT_READ, EVENT_WRITE, BaseSelector
from time import monotonic

from balancer.protocol.net.delivery import unacknowledged_bytes

READ_BYTES = 128 * 1024


class ByteStream:
    """A non-blocking socket in an event loop, which buffers what it cannot send yet.

    The stream calls ``on_data`` with the bytes that it receives, and with empty bytes when the
    connection ends. It calls ``on_sent`` when the send buffer has become empty. The buffer has no
    limit of its own: the owner must keep it small, usually by pausing the source of the data.
    """

    def __init__(self, connected: socket.socket, selector: BaseSelector) -> None:
        self.on_data: Callable[[bytes], None] = _ignore
        self.on_sent: Callable[[], None] = _ignore
        self.unsent = bytearray()
        self.has_dropped_data = False
        """True if data was dropped because a send failed, which means that the peer is gone."""
        self._socket = connected
        self._selector = selector
        self._is_paused = self._has_ended = False
        self._events = 0
        self._update_events()

    @classmethod
    def connect(cls, path: str, selector: BaseSelector) -> ByteStream:
        """Connect to a Unix socket. Raise OSError if that is not possible at once."""
        connection = socket.socket(socket.AF_UNIX)
        connection.setblocking(False)
        try:
            connection.connect(path)
        except OSError:
            connection.close()
            raise
        return cls(connection, selector)

    def send(self, data: bytes) -> None:
        """Send the data, now or later. Drop it if the peer has disconnected."""
        sent_bytes = 0 if self.unsent else self._send_some(data)
        if sent_bytes < len(data):
            self.unsent += memoryview(data)[sent_bytes:]
            self._update_events()

    @property
    def undelivered_bytes(self) -> int:
        """How many bytes the peer would lose if the connection were closed now."""
        return len(self.unsent) + unacknowledged_bytes(self._socket)

    def flush(self, timeout_s: float) -> None:
        """Block until the send buffer is empty, but for at most ``timeout_s``."""
        ends_at = monotonic() + timeout_s
        while self.unsent and (left_s := ends_at - monotonic()) > 0:
            if self._wait(select.POLLOUT, left_s):
                self._send_buffer()

    def read_rest(self) -> None:
        """Read all data that has already arrived and pass it to ``on_data``, without waiting."""
        while not self._has_ended and self._wait(select.POLLIN, 0.0):
            self._read()

    def pause(self, is_paused: bool) -> None:
        """Stop reading from the socket if ``is_paused``, else resume."""
        if is_paused != self._is_paused:
            self._is_paused = is_paused
            self._update_events()

    def finish(self) -> None:
        """Shut down the sending side, which tells the peer that no more data follows."""
        with suppress(OSError):
            self._socket.shutdown(socket.SHUT_WR)

    def close(self) -> None:
        self._has_ended = True
        self.on_data = self.on_sent = _ignore
        self.unsent.clear()
        self._update_events()
        self._socket.close()

    def _send_some(self, data: bytes | bytearray) -> int:
        try:
            return self._socket.send(data)
        except BlockingIOError:
            return 0
        except OSError:  # the peer is gone; the next read reports the end of the connection
            self.has_dropped_data = True
            return len(data)

    def _send_buffer(self) -> None:
        del self.unsent[: self._send_some(self.unsent)]
        if not self.unsent:
            self._update_events()
            self.on_sent()

    def _wait(self, event: int, timeout_s: float) -> bool:
        poll = select.poll()
        poll.register(self._socket, event)
        return bool(poll.poll(timeout_s * 1000))

    def _on_ready(self) -> None:
        if self.unsent:
            self._send_buffer()
        if self._events & EVENT_READ:
            self._read()

    def _read(self) -> None:
        try:
            data = self._socket.recv(READ_BYTES)
        except BlockingIOError:
            return
        except OSError:
            data = b""
        if not data:
            self._has_ended = True
            self._update_events()
        self.on_data(data)

    def _update_events(self) -> None:
        events = EVENT_WRITE if self.unsent else 0
        if not self._is_paused and not self._has_ended:
            events |= EVENT_READ
        if events != self._events:
            if self._events:
                self._selector.unregister(self._socket)
            if events:
                self._selector.register(self._socket, events, self._on_ready)
            self._events = events


def _ignore(*_: object) -> None:
    pass
