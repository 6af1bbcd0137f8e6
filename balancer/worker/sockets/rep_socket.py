"""The worker's REP socket, which accepts requests from any ZeroMQ REQ client."""

import os
import sys
from collections.abc import Callable
from contextlib import suppress
from time import monotonic

import zmq

from balancer.net.log_throttle import LogThrottle
from balancer.net.zmq_socket import Monitor
from balancer.wire.encoding import LARGE_BYTES, Blob
from balancer.wire.size_limits import worker_frame_bytes_max

LINGER_MS = 1000
HANDSHAKE_IVL_MS = 1000

# Plain numbers, because arithmetic with pyzmq's flags costs more than the calls themselves.
_NOBLOCK, _SNDMORE, _POLLIN = int(zmq.NOBLOCK), int(zmq.SNDMORE), int(zmq.POLLIN)


class RepSocket:
    """The ZeroMQ REP socket on which a worker receives requests, with a descriptor for polling.

    The descriptor signals changes, not a state (zmq_getsockopt(3), ZMQ_FD). After each wake-up and
    after each ``send``, call ``receive`` until it returns None.
    """

    _TYPE: int = zmq.REP

    def __init__(
        self,
        context: zmq.SyncContext,
        address: str,
        max_body_bytes: int,
        configure: Callable[[zmq.Socket[bytes]], None] = lambda socket: None,
    ) -> None:
        """Call ``configure`` with the socket, and bind it. Raises ZMQError if that fails."""
        self._socket = context.socket(self._TYPE)
        # The last reply must still be sent if the process ends right after it.
        self._socket.setsockopt(zmq.LINGER, LINGER_MS)
        self._socket.setsockopt(zmq.MAXMSGSIZE, worker_frame_bytes_max(max_body_bytes))
        self._socket.setsockopt(zmq.HANDSHAKE_IVL, HANDSHAKE_IVL_MS)
        # By default, libzmq finds only IPv4 addresses.
        self._socket.setsockopt(zmq.IPV6, int("[" in address))
        configure(self._socket)
        self.refusals = None
        if address.startswith("tcp:"):  # only tcp has keys, and most workers use ipc
            self.refusals = KeyedPeerLog(self._socket)
        # Set the umask first: if the mode of an ipc path is changed after the bind, another user
        # may already be connected.
        umask = os.umask(0o177)
        try:
            self._socket.bind(address)
        except zmq.ZMQError:
            self.close()
            raise
        finally:
            os.umask(umask)
        # Bypass pyzmq's wrapper, which only matters for draft socket types.
        self._send: Callable[..., object] = super(zmq.Socket, self._socket).send

    @property
    def endpoint(self) -> str:
        """Return the address that the socket is bound to."""
        return self._socket.getsockopt_string(zmq.LAST_ENDPOINT)

    def fileno(self) -> int:
        return int(self._socket.fileno())

    def has_message(self) -> bool:
        """Return True if a message waits. This costs less than a ``receive`` that returns None."""
        return bool(int(self._socket.getsockopt(zmq.EVENTS)) & _POLLIN)

    def receive(self) -> list[Blob] | None:
        """Return the next message, or None if there is none."""
        try:
            frames: list[Blob] = [self._socket.recv(_NOBLOCK)]
        except zmq.Again:
            return None
        self._receive_rest(frames)
        return frames

    def _receive_rest(self, frames: list[Blob]) -> None:
        """Read the remaining frames of a multipart message whose first frame has arrived.

        Reading the option RCVMORE costs more than reading a frame. Frames carry the same flag, and
        almost always there is a second frame, so it is read without asking.
        """
        more = True
        while more:
            try:
                frame = self._socket.recv(_NOBLOCK, copy=False)
            except zmq.ZMQError as error:
                if error.errno != zmq.EFSM:
                    raise
                break  # one frame only: the socket must send before it can receive again
            frames.append(frame.bytes if len(frame) < LARGE_BYTES else frame)
            more = frame.more

    def send(self, reply: list[bytes]) -> None:
        """Send the reply to the sender of the last message."""
        *before, last = reply
        for frame in before:
            self._send(frame, _SNDMORE)
        self._send(last)

    def close(self) -> None:
        if self.refusals is not None:
            self.refusals.close()
        self._socket.close()


class RouterSocket(RepSocket):
    """A ROUTER socket that acts as a REP socket, for a worker with lanes or with a key.

    libzmq's REP drops its next reply, to any peer, after it has read a message without an empty
    frame from a peer that has left. This class drops such messages instead.
    """

    _TYPE = zmq.ROUTER
    _envelope: list[bytes]

    @property
    def sender(self) -> bytes:
        """The identity of the connection that the last message came from."""
        return self._envelope[0]

    @property
    def envelope(self) -> tuple[bytes, ...]:
        """The frames that lead a reply to the sender of the last message."""
        return tuple(self._envelope)

    def receive(self) -> list[Blob] | None:
        receive = self._socket.recv
        while True:
            try:
                self._envelope = envelope = [receive(_NOBLOCK)]
            except zmq.Again:
                return None
            body: list[Blob] = []
            more = True
            while more:
                frame = receive(_NOBLOCK, copy=False)
                if envelope[-1]:
                    envelope.append(frame.bytes)
                else:
                    body.append(frame.bytes if len(frame) < LARGE_BYTES else frame)
                more = frame.more
            if body:
                return body

    def send(self, reply: list[bytes]) -> None:
        super().send(self._envelope + reply)

    def send_to(self, envelope: tuple[bytes, ...], reply: list[bytes]) -> None:
        """Send the reply to an earlier message. It is dropped if the socket is closed by now."""
        if not self._socket.closed:
            super().send([*envelope, *reply])

    def reaches(self, envelope: tuple[bytes, ...], message: list[bytes]) -> bool:
        """Send a message if there is room. Return False if the peer's connection has closed."""
        if self._socket.closed:
            return False
        self._socket.setsockopt(zmq.ROUTER_MANDATORY, 1)
        try:
            self._socket.send_multipart([*envelope, *message], _NOBLOCK)
        except zmq.ZMQError as error:
            return error.errno != zmq.EHOSTUNREACH
        finally:
            self._socket.setsockopt(zmq.ROUTER_MANDATORY, 0)
        return True


_KEYED_PEER = (
    "a peer was refused: it uses a key or PLAIN: "
    "start this worker with --key and the key file of the cluster"
)


class KeyedPeerLog(Monitor):
    """Logs that peers with a key were refused because this worker has none. Call ``write`` whenever
    its descriptor is readable."""

    def __init__(self, watched: zmq.Socket[bytes]) -> None:
        super().__init__(watched.context, watched, zmq.EVENT_HANDSHAKE_FAILED_PROTOCOL)
        self._pair.rcvhwm = 0  # a full queue would block libzmq during a long request
        self._throttle = LogThrottle()
        self.write()  # the descriptor signals only after an empty read

    def write(self) -> None:
        """Log the connections refused since the last call, in at most one line a minute."""
        for _, detail in self.read():
            is_mismatch = detail == zmq.PROTOCOL_ERROR_ZMTP_MECHANISM_MISMATCH
            if is_mismatch and self._throttle.allows(_KEYED_PEER, monotonic()):
                with suppress(OSError, ValueError):  # stderr may be closed
                    print(_KEYED_PEER, file=sys.stderr, flush=True)
