"""Send, receive and monitor on one ZeroMQ socket, with little overhead.

pyzmq's ``send`` and ``recv`` are Python wrappers around C functions. They double the cost of a
frame; ``send_multipart`` and ``recv_multipart`` triple it. ``ZmqSocket`` calls the C functions
directly. It receives ``Frame`` objects instead of bytes: such a frame tells whether another
follows, and ``receive`` need not copy the content of a large one. Together this saves 4 of the 15
µs that a request and its reply cost on the libzmq socket to a worker.
"""

import struct
from collections.abc import Callable, Iterator, Sequence
from functools import partial
from itertools import count
from types import MethodType
from typing import Any, cast

import zmq
from zmq.backend import Socket, zmq_poll
from zmq.utils import garbage

from balancer.protocol.wire.encoding import LARGE_BYTES

Part = bytes | zmq.Frame

ZERO_COPY_BYTES = 1024 * 1024
_EVENT = struct.Struct("=hi")
_numbers = count(1)

# The flags as plain integers. pyzmq's flags are enums, and combining them with ``|`` or ``&`` would
# cost more than the socket call that they are for.
_NOBLOCK = int(zmq.NOBLOCK)
_NOBLOCK_SNDMORE = int(zmq.NOBLOCK | zmq.SNDMORE)
_POLLIN = int(zmq.POLLIN)


def enable_zero_copy() -> None:
    """Let ``ZmqSocket`` send a last frame of ZERO_COPY_BYTES or more without copying it. This
    starts pyzmq's thread that frees such frames. Call it early, because that thread needs file
    descriptors, and they may run out later."""
    zmq.Frame(b"start", copy=False, copy_threshold=0)


def has_message(socket: zmq.Socket[bytes]) -> bool:
    """Return True if a message can be received.

    Call this after every send and receive, before waiting for the socket's descriptor. The
    descriptor is edge-triggered, and either call may have consumed the edge (zmq_getsockopt(3),
    ZMQ_FD).
    """
    return bool(int(socket.getsockopt(zmq.EVENTS)) & _POLLIN)


class ZmqSocket:
    """Send and receive multipart messages without blocking.

    Before waiting for the socket's descriptor, call ``has_message``, or receive until nothing is
    left (zmq_getsockopt(3), ZMQ_FD).
    """

    __slots__ = ("_receive_frame", "_send")

    def __init__(self, socket: zmq.Socket[bytes]) -> None:
        self._receive_frame: Callable[[], zmq.Frame] = partial(
            MethodType(Socket.recv, socket), _NOBLOCK, False
        )
        self._send: Callable[..., None] = MethodType(Socket.send, socket)

    def receive(self, frames_max: int) -> list[Part] | None:
        """Return the next message, or None. Keep only its first ``frames_max`` frames."""
        receive = self._receive_frame
        try:
            frame = receive()
        except zmq.Again:
            return None
        if not frame.more and len(frame) < LARGE_BYTES:
            return [frame.bytes]
        parts: list[Part] = [frame.bytes if len(frame) < LARGE_BYTES else frame]
        while frame.more:
            frame = receive()
            if len(parts) < frames_max:
                parts.append(frame.bytes if len(frame) < LARGE_BYTES else frame)
        return parts

    def send(self, parts: Sequence[Any], last: Any) -> None:
        """Send a message of the frames ``parts`` followed by ``last``. Each is bytes or a received
        frame. Raise ZMQError if nothing could be sent."""
        send = self._send
        for part in parts:
            send(part, _NOBLOCK_SNDMORE)
        send(last, _NOBLOCK, len(last) < ZERO_COPY_BYTES or not garbage.gc.is_alive())


class Monitor:
    """Reports chosen events of one ZeroMQ socket, such as connects and failed handshakes. Read all
    events: unread ones eventually block libzmq's I/O thread
    (https://github.com/zeromq/libzmq/issues/3575)."""

    def __init__(
        self, context: zmq.Context[zmq.Socket[bytes]], watched: zmq.Socket[bytes], events: int
    ) -> None:
        # Do not use pyzmq's default name. It contains a descriptor number, which may be reused
        # while the name is still taken (https://github.com/zeromq/libzmq/issues/1315).
        address = f"inproc://monitor-{next(_numbers)}"
        self._watched = watched
        self._pair = context.socket(zmq.PAIR)
        self._pair.linger = 0
        # libzmq adds 1,000 to this limit, and accepts no connection while that many are unread.
        self._pair.rcvhwm = 1
        try:
            watched.monitor(address, events)
        except zmq.ZMQError:  # such as too many open files
            self._pair.close()
            raise
        self._pair.connect(address)
        self._messages = ZmqSocket(self._pair)

    def fileno(self) -> int:
        return int(self._pair.fileno())

    def has_news(self) -> bool:
        """Return True if libzmq has reported a socket event, such as a disconnect, not yet read."""
        return has_message(self._pair)

    def read(self) -> Iterator[tuple[int, int]]:
        """Yield the socket's new events. Each is a pair of the event's type and its value, which is
        a file descriptor or an error number."""
        while message := self._messages.receive(1):
            yield _EVENT.unpack(cast(bytes, message[0]))

    def close(self) -> None:
        """Stop monitoring. Call this before closing the watched socket: in the other order, the
        I/O thread of the whole context may block (https://github.com/zeromq/libzmq/issues/2829)."""
        self._watched.disable_monitor()
        self._pair.close(0)

    def close_after_socket(self) -> None:
        """Wait until libzmq has freed the watched socket, which must be closed, and then close the
        monitor. libzmq does that when the socket's last messages are written, or its linger is
        over. It then ends its side of the monitor, so that ours can no longer send."""
        pair = self._pair
        while not pair.closed and int(pair.getsockopt(zmq.EVENTS)) & zmq.POLLOUT:
            zmq_poll([(self.fileno(), _POLLIN)])
        pair.close(0)
