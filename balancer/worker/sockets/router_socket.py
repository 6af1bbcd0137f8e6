"""A ROUTER socket that acts as a REP socket, for a worker that other machines can reach.

libzmq's REP drops its next reply, to any peer, after it has read a message without an empty frame
from a peer that has left. The balancer would wait for that reply forever.
"""

import zmq

from balancer.wire.encoding import LARGE_BYTES, Blob
from balancer.worker.sockets.rep_socket import RepSocket

_NOBLOCK = int(zmq.NOBLOCK)


class RouterSocket(RepSocket):
    """Keeps the envelope of the last message for its reply, and drops messages without one."""

    _TYPE = zmq.ROUTER
    _envelope: list[bytes]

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
