"""Send and receive JSON messages, one per line, over a non-blocking Unix socket.

The launcher exchanges such messages with the balancer and its other child processes over inherited
socket pairs. It also exchanges them with commands such as ``failover-cluster status``, over the
socket ``control.sock``. ``balancer_protocol.py`` and ``queries.py`` describe the messages of the
balancer and of commands.
"""

import json
import selectors
import socket
from collections.abc import Callable, Mapping
from typing import Any

from balancer.protocol.control.runtime_directory import control_path
from balancer.protocol.net.byte_stream import ByteStream

Message = dict[str, Any]

LINE_BYTES_MAX = 8 * 1024 * 1024
"""The size of the largest message. The status of a thousand workers is below 1 MiB."""
LOG_BACKLOG_BYTES_MAX = 1024 * 1024
BACKLOG_BYTES_MAX = 16 * 1024 * 1024


class Channel:
    """A non-blocking connection that carries JSON messages, driven by a selector.

    The socket is registered with a callback as the ``data`` of its selector key. The owner's event
    loop must call that callback when the socket is ready.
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
        self._stream = ByteStream(connection, selector)
        self._stream.on_data = self._on_data
        self._on_message = on_message
        self._on_close = on_close
        self._incoming = bytearray()
        self.is_open = True
        self._dropped = 0

    def send(self, message: Mapping[str, object]) -> None:
        """Queue a message. If the peer does not read, and the unsent data exceeds
        ``backlog_bytes_max``, close the channel."""
        if self.is_open:
            self._stream.send(encode_message(message))
            if len(self._stream.unsent) > self._backlog_bytes_max:
                self.close()

    def send_log(self, message: Mapping[str, object], *, is_important: bool = False) -> None:
        """Queue a log message, or drop and count it if the peer is too far behind. For an important
        message the peer may be twice as far behind, so other messages cannot use up its room."""
        if len(self._stream.unsent) > LOG_BACKLOG_BYTES_MAX * (2 if is_important else 1):
            self._dropped += 1
            return
        if self._dropped:
            message = {**message, "dropped_before": self._dropped}
            self._dropped = 0
        self.send(message)

    def flush(self, timeout_s: float) -> bool:
        """Send what is queued, for at most ``timeout_s``. Return True if all of it reached the
        peer."""
        self._stream.flush(timeout_s)
        return self.is_open and not self._stream.unsent and not self._stream.has_dropped_data

    def read_rest(self) -> None:
        """Read the last messages of a process that has ended, then close the channel."""
        self._stream.read_rest()
        self.close()

    def close(self) -> None:
        """Close the channel; repeated calls do nothing. ``on_close`` is called the first time."""
        if self.is_open:
            self.is_open = False
            self._incoming.clear()
            self._stream.close()
            self._on_close()

    def finish(self, timeout_s: float) -> None:
        """Send what is queued, for at most ``timeout_s``, and then close the channel."""
        self._stream.flush(timeout_s)
        self.close()

    def _on_data(self, data: bytes) -> None:
        self._incoming += data
        *lines, rest = self._incoming.split(b"\n")
        self._incoming = rest
        if not data or max(map(len, (*lines, rest))) > self._line_bytes_max:
            self.close()
            return
        for line in lines:
            if not self.is_open:
                return  # a callback has closed the channel
            message = decode_message(line)
            if message is None:
                self.close()
                return
            self._on_message(message)


def encode_message(message: Mapping[str, object]) -> bytes:
    return json.dumps(message).encode() + b"\n"


def decode_message(line: bytes | bytearray) -> Message | None:
    try:
        message = json.loads(line)
    except ValueError, RecursionError:
        return None
    return message if isinstance(message, dict) and isinstance(message.get("op"), str) else None


def read_first_message(connection: socket.socket) -> Message:
    """Wait for the first message from the launcher, which has the settings of this child process,
    and return it. Later messages stay unread in the socket."""
    line = b""
    while not line.endswith(b"\n"):
        peeked = connection.recv(1 << 16, socket.MSG_PEEK)
        if not peeked:
            raise SystemExit("the launcher is gone")
        end = peeked.find(b"\n")
        line += connection.recv(end + 1 if end >= 0 else len(peeked))
    return dict(json.loads(line))


def listen(name: str, runtime_dir: str | None = None) -> socket.socket:
    """Create and return the launcher's control socket, to which commands connect."""
    path = control_path(name, runtime_dir)
    unready = path.with_suffix(".new")
    unready.unlink(missing_ok=True)
    listener = socket.socket(socket.AF_UNIX)
    try:
        listener.bind(str(unready))
        listener.listen(128)
        # Between bind and listen, a command would find the socket file and be refused. So the
        # socket is bound under a temporary name, and gets its real name only once it listens.
        unready.rename(path)
    except OSError:
        listener.close()
        raise
    listener.setblocking(False)
    return listener
