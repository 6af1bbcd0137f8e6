"""The ZMTP connection of an ``Executor`` to its own balancer.

libzmq would wake a thread of its own for each message that it sends or receives. This connection
wakes only the thread that waits for the reply.
"""

import select
import socket
from collections.abc import Sequence

from balancer.wire.encoding import WireError
from balancer.wire.zmtp_client import OPENING, ReplyDecoder

_READ_BYTES = 64 * 1024
_NOSIGNAL = getattr(socket, "MSG_NOSIGNAL", 0)


class BalancerStream:
    """One connection, in the role of a DEALER socket. The balancer has the same version."""

    def __init__(self, path: str) -> None:
        """Connect to this Unix socket. If that fails, ``has_ended`` is True."""
        self.has_ended = False
        self.has_news = False
        """Something was read while ``send`` waited. Call ``receive``."""
        self._decoder = ReplyDecoder()
        self._socket = socket.socket(socket.AF_UNIX)
        self._socket.setblocking(False)
        try:
            self._socket.connect(path)
        except OSError:
            self.has_ended = True
        self.send(OPENING)

    @property
    def is_ready(self) -> bool:
        """Return True if the handshake is complete, so that requests can be sent."""
        return self._decoder.is_ready

    def fileno(self) -> int:
        return self._socket.fileno()

    def send(self, data: bytes) -> None:
        """Send all data, and block until the balancer has taken it. Read meanwhile, because the
        balancer takes no more requests from a client that does not read its replies."""
        unsent = memoryview(data)
        while unsent and not self.has_ended:
            try:
                unsent = unsent[self._socket.send(unsent, _NOSIGNAL) :]
            except BlockingIOError:
                poll = select.poll()
                poll.register(self._socket, select.POLLIN | select.POLLOUT)
                poll.poll()
                self._read()
            except OSError:
                self.has_ended = True

    def send_at_once(self, data: bytes) -> bool:
        """Send a small message if the balancer takes it now. Otherwise return False.

        An exception of a signal handler cannot leave a part of it unsent: Linux takes up to 32 KiB
        whole or not at all.
        """
        try:
            sent_bytes = self._socket.send(data, _NOSIGNAL)
        except OSError:  # if the connection is lost, ``receive`` will notice that
            return False
        if sent_bytes < len(data):  # other systems may take a part
            self.send(data[sent_bytes:])
        return True

    def receive(self) -> list[Sequence[bytes]]:
        """Return the messages that have arrived."""
        self._read()
        if not self.has_news:
            return []
        self.has_news = False
        try:
            return self._decoder.take()
        except WireError:
            self.has_ended = True
            return []

    def close(self) -> None:
        self._socket.close()

    def _read(self) -> None:
        try:
            data = self._socket.recv(_READ_BYTES)
        except BlockingIOError:
            return
        except OSError:
            data = b""
        self.has_ended |= not data
        self._decoder.feed(data)
        self.has_news = True
