"""JSON messages, one a line, over a private Unix socket that never blocks.

The launcher exchanges them with its balancer over an inherited socket pair, and with commands over
``control.sock``. ``balancer.control.queries`` describes those.
"""

import contextlib
import json
import select
import selectors
import socket
import time
from collections.abc import Callable
from typing import Any

from balancer.control.runtime_directory import control_path

Message = dict[str, Any]

LINE_BYTES_MAX = 8 * 1024 * 1024
"""The status of a thousand workers is below 1 MiB."""
LOG_BACKLOG_BYTES_MAX = 1024 * 1024
BACKLOG_BYTES_MAX = 16 * 1024 * 1024


class Channel:
    """A stream of messages on a selector's loop. Neither end ever waits for the other.

    The selector key holds a callback as data, which the loop calls when the socket is ready.
    """

    def __init__(
        self,
        connection: socket.socket,
        selector: selectors.BaseSelector,
        on_message: Callable[[Message], None],
        on_close: Callable[[], None],
        *,
        line_bytes_max: int = LINE_BYTES_MAX,
        backlog_bytes_max: int = BACKLOG_BYTES_MAX,
    ) -> None:
        connection.setblocking(False)
        self._line_bytes_max = line_bytes_max
        self._backlog_bytes_max = backlog_bytes_max
        self._socket = connection
        self._selector = selector
        self._on_message = on_message
        self._on_close = on_close
        self._incoming = bytearray()
        self._outgoing = bytearray()
        self._is_open = True
        self._is_heard = True
        self._dropped = 0
        selector.register(connection, selectors.EVENT_READ, self._on_ready)

    def send(self, message: Message) -> None:
        """Queue a message. Close the channel if the peer has left megabytes unread."""
        if not self._is_open or not self._is_heard:
            return
        self._outgoing += encode_message(message)
        self._flush()
        if len(self._outgoing) > self._backlog_bytes_max:
            self.close()

    @property
    def is_open(self) -> bool:
        return self._is_open

    def send_log(self, message: Message) -> None:
        """Queue a log line, or count it as dropped. Log lines may be lost, other messages may
        not."""
        if len(self._outgoing) > LOG_BACKLOG_BYTES_MAX:
            self._dropped += 1
            return
        if self._dropped:
            message = {**message, "dropped_before": self._dropped}
            self._dropped = 0
        self.send(message)

    def flush(self, timeout_s: float) -> bool:
        """Send what is queued, for at most ``timeout_s``. Return True if all of it reached the
        peer."""
        give_up_at = time.monotonic() + timeout_s
        while self._is_open and self._outgoing:
            patience_s = give_up_at - time.monotonic()
            if patience_s <= 0 or not _is_writable(self._socket, patience_s):
                return False
            self._flush()
        return self._is_open and self._is_heard

    def read_rest(self) -> None:
        """Read what a peer sent before it ended, then close."""
        while self._is_open and _is_readable(self._socket):
            self._read()
        self.close()

    def close(self) -> None:
        """Close the channel; repeated calls do nothing. ``on_close`` is called the first time."""
        if self._is_open:
            self._is_open = False
            self._outgoing.clear()
            self._incoming.clear()
            self._selector.unregister(self._socket)
            self._socket.close()
            self._on_close()

    def finish(self, timeout_s: float) -> None:
        """Send what is queued, wait at most ``timeout_s``, then close."""
        if self._is_open:
            self._socket.settimeout(timeout_s)
            with contextlib.suppress(OSError):  # the peer is gone or does not read
                self._socket.sendall(self._outgoing)
            self.close()

    def _on_ready(self) -> None:
        if self._outgoing:
            self._flush()
        self._read()

    def _read(self) -> None:
        try:
            data = self._socket.recv(1 << 18) if self._is_open else b""
        except BlockingIOError:
            return
        except OSError:
            data = b""
        self._incoming += data
        *lines, rest = self._incoming.split(b"\n")
        self._incoming = rest
        if not data or max(map(len, (*lines, rest))) > self._line_bytes_max:
            self.close()
            return
        for line in lines:
            if not self._is_open:
                return  # a callback has closed the channel
            message = decode_message(line)
            if message is None:
                self.close()
                return
            self._on_message(message)

    def _flush(self) -> None:
        try:
            while self._outgoing:
                del self._outgoing[: self._socket.send(self._outgoing)]
        except BlockingIOError:
            pass
        except OSError:
            # The peer is gone, but what it sent before must still be read. Reading then ends in a
            # close.
            self._outgoing.clear()
            self._is_heard = False
        if self._is_open:
            write = selectors.EVENT_WRITE if self._outgoing else 0
            self._selector.modify(self._socket, selectors.EVENT_READ | write, self._on_ready)


def _is_writable(connection: socket.socket, timeout_s: float) -> bool:
    poll = select.poll()
    poll.register(connection, select.POLLOUT)
    return bool(poll.poll(timeout_s * 1000))


def _is_readable(connection: socket.socket) -> bool:
    poll = select.poll()
    poll.register(connection, select.POLLIN)
    return bool(poll.poll(0))


def encode_message(message: Message) -> bytes:
    return json.dumps(message).encode() + b"\n"


def decode_message(line: bytes | bytearray) -> Message | None:
    try:
        message = json.loads(line)
    except (ValueError, RecursionError):
        return None
    return message if isinstance(message, dict) and isinstance(message.get("op"), str) else None


def listen(name: str, runtime_dir: str | None = None) -> socket.socket:
    """Return the launcher's listening socket for commands. Its directory is private already."""
    path = control_path(name, runtime_dir)
    unready = path.with_suffix(".new")
    listener = socket.socket(socket.AF_UNIX)
    listener.bind(str(unready))
    listener.listen(128)
    # Rename it only now: between bind and listen, connections would be refused.
    unready.rename(path)
    listener.setblocking(False)
    return listener
