"""Kinds of broken connections to a port with CURVE on loopback."""

import socket
import struct
from collections import deque
from contextlib import contextmanager, suppress

import msgpack
import zmq
from zmq.utils.monitor import recv_monitor_message

from balancer.protocol.net.keys.curve import new_secret, protect_client, public_key
from balancer.protocol.wire.zmtp.curve_handshake import GREETING
from balancer.protocol.wire.zmtp.zmtp_frames import COMMAND, MORE, encode_head
from tests.faults.fuzz import samples
from tests.faults.fuzz.damage import cut, damage_bytes, damage_message
from tests.faults.fuzz.jobs import FORBIDDEN
from tests.support.fakes.zmtp_dealer import OPENING, encode_message
from tests.support.waiting import PATIENCE_S

LEFT_OPEN_MAX = 300
PAUSE_S = 0.05
"""How long a peer stays for a reply that need not come."""

_REQUEST = [b"", msgpack.packb(FORBIDDEN)]
_VERSION_2 = samples.SIGNATURE + b"\x01\x03\x00\x00"

OPENINGS = {
    "nothing": lambda dice: b"",
    "random bytes": lambda dice: dice.randbytes(dice.choice((1, 11, 64, 5000))),
    "HTTP": lambda dice: b"GET / HTTP/1.1\r\nHost: localhost\r\n\r\n",
    "TLS": lambda dice: b"\x16\x03\x01\x02\x00\x01" + dice.randbytes(511),
    "ZMTP 1": lambda dice: b"\x01\x00\x01\x01" + bytes([len(_REQUEST[1]) + 1, 0]) + _REQUEST[1],
    "ZMTP 2": lambda dice: _VERSION_2 + encode_message(_REQUEST),
    "no key": lambda dice: OPENING + encode_message(_REQUEST),
    "PLAIN": lambda dice: GREETING.replace(b"CURVE", b"PLAIN"),
    "no handshake": lambda dice: GREETING + encode_message(_REQUEST),
    "half a handshake": lambda dice: samples.CURVE_OPENING[: dice.randrange(266)],
    "damaged handshake": lambda dice: damage_bytes(dice, samples.CURVE_OPENING),
    "huge command": lambda dice: (
        GREETING + encode_head(COMMAND, 1 << dice.choice((20, 24, 40, 63))) + bytes(100_000)
    ),
    "endless message": lambda dice: GREETING + encode_head(MORE, 0) * 20_000,
}
KINDS = [*OPENINGS, "wrong key", "only the public key", "wrong socket type", "damaged messages"]


class BrokenPeers:
    """Makes the connections. Some of them stay open until ``close``."""

    def __init__(self, dice, secret):
        self._dice, self._secret, self._other_secret = dice, secret, new_secret()
        self._context, self._left_open = zmq.Context(), deque()

    def connect(self, kind, port, sample):
        """Make one connection. ``sample`` returns a valid message for this port."""
        if kind in OPENINGS:
            self._send_bytes(port, OPENINGS[kind](self._dice))
        elif kind == "damaged messages":
            with self._peer(port, zmq.DEALER, self._secret, self._secret) as peer:
                self._wait_for(zmq.EVENT_HANDSHAKE_SUCCEEDED, kind)
                for _ in range(3):
                    peer.send_multipart(damage_message(self._dice, sample(self._dice)), zmq.NOBLOCK)
                peer.poll(PAUSE_S * 1000)
        else:
            own = self._secret if kind == "wrong socket type" else self._other_secret
            theirs = self._other_secret if kind == "wrong key" else self._secret
            socket_type = zmq.PUSH if kind == "wrong socket type" else zmq.DEALER
            with self._peer(port, socket_type, own, theirs) as peer:
                peer.send_multipart(_REQUEST, zmq.NOBLOCK)
                self._wait_for(zmq.EVENT_DISCONNECTED, kind)

    def _wait_for(self, event, kind):
        """Without this, a slow machine would close the peer before it has connected."""
        while self._events.poll(PATIENCE_S * 1000):
            if recv_monitor_message(self._events)["event"] in (event, zmq.EVENT_DISCONNECTED):
                return
        raise AssertionError(f"no {event!r} for a peer of the kind {kind!r}")

    @contextmanager
    def _peer(self, port, socket_type, own_secret, server_secret):
        with self._context.socket(socket_type) as peer, suppress(zmq.Again):
            peer.linger, peer.reconnect_ivl = 0, -1
            protect_client(peer, own_secret)
            peer.curve_serverkey = public_key(server_secret)
            address = f"inproc://{self._dice.random()}"
            events = zmq.EVENT_DISCONNECTED | zmq.EVENT_HANDSHAKE_SUCCEEDED
            with peer.get_monitor_socket(events, address) as self._events:
                peer.connect(f"tcp://127.0.0.1:{port}")
                try:
                    yield peer
                finally:
                    peer.disable_monitor()

    def _send_bytes(self, port, data):
        connection = socket.create_connection(("127.0.0.1", port), PATIENCE_S)
        connection.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        connection.settimeout(PAUSE_S)
        ending = self._dice.choice(("close", "reset", "read", "stay"))
        chunks = cut(self._dice, data)
        with suppress(OSError):  # the server may disconnect at any time
            for chunk in chunks:
                connection.sendall(chunk)
            if ending == "reset":
                connection.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            elif ending == "read":
                connection.shutdown(socket.SHUT_WR)
                while connection.recv(4096):
                    pass
        if ending != "stay":
            connection.close()
            return
        self._left_open.append(connection)
        if len(self._left_open) > LEFT_OPEN_MAX:
            self._left_open.popleft().close()

    def close(self):
        for connection in self._left_open:
            connection.close()
        self._context.term()
