"""Workers for tests of the balancer's side: REP sockets in this process, and real processes."""

import os
import signal
import subprocess
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass

import zmq

from tests.support.processes import running
from tests.support.waiting import PATIENCE_S

_PROCESS = """
import sys, zmq
socket = zmq.Context().socket(zmq.REP)
socket.bind("tcp://127.0.0.1:*")
print(socket.getsockopt_string(zmq.LAST_ENDPOINT), flush=True)
while True:
    frames = socket.recv_multipart()
    socket.send(frames[-1] or b"pong")
"""


class Peer:
    """A REP socket with a context of its own: closing it ends its connections."""

    def __init__(self, address: str = "tcp://127.0.0.1:*") -> None:
        self._context: zmq.Context[zmq.Socket[bytes]] = zmq.Context()
        self._socket = self._context.socket(zmq.REP)
        self._socket.rcvtimeo = int(PATIENCE_S * 1000)
        self._socket.bind(address)
        self.address = self._socket.getsockopt_string(zmq.LAST_ENDPOINT)

    def receive(self) -> list[bytes]:
        """The next message; zmq.Again if none comes in time."""
        return self._socket.recv_multipart()

    def has_message(self, timeout_s: float = 0.0) -> bool:
        return bool(self._socket.poll(int(timeout_s * 1000)))

    def reply(self, *frames: bytes) -> None:
        self._socket.send_multipart(frames)

    def close(self, linger_ms: int = int(PATIENCE_S * 1000)) -> None:
        """End the connections when all that was sent has left."""
        self._socket.close(linger_ms)
        self._context.term()


@contextmanager
def peer(address: str = "tcp://127.0.0.1:*") -> Iterator[Peer]:
    one = Peer(address)
    try:
        yield one
    finally:
        one.close()


@dataclass
class PeerProcess:
    """A worker that echoes the last frame, or says pong where it is empty."""

    process: subprocess.Popen[bytes]
    address: str

    def signal(self, number: signal.Signals) -> None:
        os.kill(self.process.pid, number)


@contextmanager
def peer_process() -> Iterator[PeerProcess]:
    with running([sys.executable, "-c", _PROCESS], stdout=subprocess.PIPE) as process:
        yield PeerProcess(process, process.stdout.readline().decode().strip())
