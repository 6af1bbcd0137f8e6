"""The connection of a client that is written with pyzmq alone, and sends nothing twice."""

import itertools

import zmq
from zmq.utils.monitor import recv_monitor_message

_numbers = itertools.count()


class RawConnection:
    """A socket that tells when its connection has ended.

    Its open requests are lost then. Without that news, a caller would wait for each of them until
    the deadline, and put no load on the cluster meanwhile.
    """

    def __init__(self, kind: int, address: str) -> None:
        self._context: zmq.Context[zmq.Socket[bytes]] = zmq.Context()
        self._kind = kind
        self._address = address
        self._open()

    def _open(self) -> None:
        self.socket = self._context.socket(self._kind)
        self.socket.linger = 0
        self.socket.reconnect_ivl = 20
        events = zmq.EVENT_HANDSHAKE_SUCCEEDED | zmq.EVENT_DISCONNECTED
        self._monitor = self.socket.get_monitor_socket(events, f"inproc://{next(_numbers)}")
        self._has_connected = False
        self.socket.connect(self._address)

    def has_ended(self) -> bool:
        """Return True if a connection has ended that could carry requests."""
        while self._monitor.poll(0):
            if recv_monitor_message(self._monitor)["event"] == zmq.EVENT_HANDSHAKE_SUCCEEDED:
                self._has_connected = True
            elif self._has_connected:
                return True
        return False

    def renew(self) -> None:
        """Drop what is not sent yet, and connect again."""
        self._close_socket()
        self._open()

    def close(self) -> None:
        self._close_socket()
        self._context.destroy()

    def _close_socket(self) -> None:
        self.socket.disable_monitor()
        self._monitor.close(linger=0)
        self.socket.close()
