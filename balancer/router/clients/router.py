"""The balancer's ROUTER socket: listen, receive messages, send replies, and notice who has left.

What a message means is decided in ``frontend.py``. A ROUTER puts a *routing id* before each message
that it receives, and sends a reply to the client whose routing id the reply begins with. It does
not tell when a client has left. So each client is matched with its connection, by the descriptor on
which its first message has arrived, and ``connections.py`` reports the end of that connection.

libzmq makes up a unique routing id, unless the client has chosen a name (``ZMQ_IDENTITY``). A new
connection with the same name is a new client, which must not get the old one's answers. So it may
take the name over (``ZMQ_ROUTER_HANDOVER``) only while no named client waits for an answer. Without
any handover, a socket that reuses a name at once would often be ignored for good, because libzmq
frees the name with a delay.
"""

import os
import selectors
from collections.abc import Callable, Iterable
from contextlib import suppress
from types import MethodType
from typing import Any

import zmq
from zmq.backend import Socket, zmq_poll

from balancer.protocol.net.listener import KEEPALIVE, PATH_CHECK_INTERVAL_S, CannotBind, Listener
from balancer.protocol.wire.client_frames import RETURNED_FRAMES_MAX
from balancer.protocol.wire.encoding import LARGE_BYTES
from balancer.protocol.wire.size_limits import balancer_frame_bytes_max
from balancer.protocol.wire.zmtp.worker_handshake import CLUSTER_PROPERTY
from balancer.router.clients.connected_client import ConnectedClient
from balancer.router.clients.connections import Connections
from balancer.router.selector import PrioritySelector

MESSAGES_PER_TURN = 64
"""The most messages that one call of ``read`` takes. libzmq takes them from the clients in
turns."""
UNREAD_REQUESTS_MAX = 10_000
"""How many unread messages libzmq keeps for each client. The rest wait in the client. The limit is
high because libzmq 4.3.5 may abort if a client that has reached it disconnects with a heartbeat
pending. For the same reason, the ROUTER sends no heartbeats of its own."""
LINGER_S = 0.5
"""How long libzmq may go on sending after ``close``."""
_NOBLOCK = int(zmq.NOBLOCK)


class Router:
    """The ROUTER socket, and the clients that have sent it a message."""

    def __init__(
        self,
        selector: PrioritySelector,
        after: Callable[[float, Callable[[], None]], None],
        *,
        max_body_bytes: int,
        connections_max: int,
        on_full: Callable[[int], None],
        on_message: Callable[[ConnectedClient, list[Any]], None],
        on_name: Callable[[], None],
        waiting_clients: Callable[[], Iterable[ConnectedClient]],
    ) -> None:
        """Create the socket; ``bind`` makes it listen.

        Descriptors are registered in ``selector``, with a callback as each key's data. ``after``
        schedules a delayed call. ``read`` passes each message's frames to ``on_message``.
        ``on_name`` is called for each new client that has chosen a name. ``waiting_clients``
        returns the client of each open request. ``Connections`` explains ``connections_max`` and
        ``on_full``.
        """
        self._after = after
        self._on_message = on_message
        self._on_name = on_name
        self._waiting_clients = waiting_clients
        self.context = context = zmq.Context()
        """A context of its own gives the socket its own I/O thread. So a flood or the encryption of
        clients does not delay the messages and heartbeats of workers."""
        self.socket = _open_socket(context, max_body_bytes)
        # The C functions, without pyzmq's wrappers: see ``protocol/net/zmq_socket.py``.
        self._receive: Callable[..., Any] = MethodType(Socket.recv, self.socket)
        self._send: Callable[..., Any] = MethodType(Socket.send, self.socket)
        self._poll_items = [(self.socket, int(zmq.POLLIN))]
        self._listener: Listener | None = None
        self._first_number = _first_number_of(context, self.socket)
        self._connections = Connections(context, self.socket, connections_max, on_full, self._end)
        self.clients: dict[bytes, ConnectedClient] = {}
        """The clients by their routing ids."""
        self._leaving: dict[ConnectedClient, None] = {}
        """The clients that have ended, but whose departure ``read`` has not reported yet."""
        self._unmatched: set[ConnectedClient] = set()
        """The clients of ZMTP 1 and 2, for which libzmq tells no descriptor."""
        self._guards_names = False
        """True while no connection may take over a name."""
        self.is_readable = False
        """True if ``read`` may find something."""
        self._may_have_lost_signal = True
        selector.register_low_priority(self.socket.fileno(), selectors.EVENT_READ, self._on_signal)
        selector.register(self._connections, selectors.EVENT_READ, self._on_connection_event)

    # --- listening --------------------------------------------------------------------------------

    def bind(self, address: str, ipc_mode: int, option: str) -> None:
        """Listen for clients. The arguments and errors are those of ``Listener``."""
        self._listener = Listener(address, ipc_mode, option)
        self.accept_from(self._listener)
        if self._listener.path:
            self._keep_path(self._listener)

    @property
    def address(self) -> str:
        """The bound address, with the actual port if the port was a wildcard."""
        assert self._listener is not None
        return self._listener.address

    def accept_from(self, listener: Listener) -> None:
        """Give libzmq a socket that listens already. Its own ``bind`` would take the path of a Unix
        socket away from a running cluster, and could not set the file's mode."""
        self._connections.read_events()  # ``bind`` waits while libzmq waits to report an event
        self.socket.setsockopt(zmq.USE_FD, os.dup(listener.fileno()))
        self.socket.bind(listener.address)
        self.socket.setsockopt(zmq.USE_FD, -1)
        self._may_have_lost_signal = True

    def unbind(self, listener: Listener) -> None:
        """Undo ``accept_from``. libzmq ends the listener's connections, and does not report it."""
        with suppress(zmq.ZMQError):  # ``accept_from`` may have failed
            self.socket.unbind(listener.address)
        self._may_have_lost_signal = True

    def _keep_path(self, listener: Listener) -> None:
        """Listen again whenever the file of the Unix socket was removed. The old socket stays
        bound, because ``unbind`` would end its connections."""
        if not os.path.lexists(listener.path):
            # If binding fails because the directory is gone too, the next check tries again.
            with suppress(OSError, CannotBind):
                listener.bind_again()
                self.accept_from(listener)
        self._after(PATH_CHECK_INTERVAL_S, lambda: self._keep_path(listener))

    # --- receiving --------------------------------------------------------------------------------

    def _on_signal(self) -> None:
        self.is_readable = True

    def look_for_messages(self) -> bool:
        """Update and return ``is_readable``. Call this before waiting for the socket's descriptor,
        because a send may have consumed its signal (zmq_getsockopt(3), ZMQ_FD)."""
        if self._may_have_lost_signal and not self.is_readable:
            self._may_have_lost_signal = False
            self._release_names()
            self.is_readable |= bool(zmq_poll(self._poll_items, 0))
        return self.is_readable

    def read(self) -> list[ConnectedClient]:
        """Pass a limited number of messages to ``on_message``. Return the clients that have left.

        The end of a connection may be known before its last messages are read, such as a
        cancellation. So a client is returned only by a call that finds no message from it.
        """
        receive, clients, on_message = self._receive, self.clients, self._on_message
        left, self._leaving = self._leaving, {}
        for _ in range(MESSAGES_PER_TURN):
            if self._guards_names:
                self._release_names()
            try:
                routing_id = receive(_NOBLOCK)
            except zmq.Again:
                self.is_readable = self._may_have_lost_signal = False
                break
            client = clients.get(routing_id)
            is_named = self._is_name(routing_id) if client is None else client.is_named
            if is_named:
                self._guard_names(True)
            frame = receive(_NOBLOCK, False)
            if client is None or is_named:
                client = self._identify(routing_id, frame, is_named)
            frames = [frame.bytes if len(frame) < LARGE_BYTES else frame]
            while frame.more:
                frame = receive(_NOBLOCK, False)
                if len(frames) <= RETURNED_FRAMES_MAX:
                    frames.append(frame.bytes if len(frame) < LARGE_BYTES else frame)
            if client.has_ended:
                self._leaving[client] = None
            on_message(client, frames)
        if self._leaving:
            self.is_readable = True
        return self._remove(left) if left else []

    def _identify(self, routing_id: bytes, frame: zmq.Frame, is_named: bool) -> ConnectedClient:
        """Return the client that has sent a frame under a new routing id, or under a name.

        Descriptors are reused, so the events of the connections are read first. Any later end of
        this descriptor is then this client's own, or that of a successor. The client is gone in
        both cases.
        """
        self._connections.read_events()
        descriptor = _descriptor_of(frame)
        old = self.clients.get(routing_id)
        if old is not None:
            is_reused = old.has_ended and self._connections.may_have_sent(descriptor)
            if old.descriptor == descriptor and not is_reused:
                return old
            self._connections.end(old)
        client = ConnectedClient(routing_id, descriptor, self._send, is_named=is_named)
        self.clients[routing_id] = client
        if is_named:
            self._on_name()
        if descriptor is None:
            self._unmatched.add(client)
        else:
            self._connections.add(client, descriptor)
        return client

    # --- sending ----------------------------------------------------------------------------------

    def send(self, client: ConnectedClient, envelope: Iterable[bytes], body: bytes) -> bool:
        """Send a reply. Return False if the client has left, or has no room for the reply."""
        if client.is_named:
            self._connections.read_events()  # a new connection may have the name by now
        self._may_have_lost_signal = True
        try:
            return client.send(envelope, body)
        except zmq.ZMQError:  # EHOSTUNREACH, or EAGAIN while libzmq removes the client
            self._connections.end(client)
            return False

    # --- names ------------------------------------------------------------------------------------

    def _is_name(self, routing_id: bytes) -> bool:
        """Return True if a client has chosen this routing id.

        libzmq does not tell, and a name may look like an id of its own: a zero byte and a number of
        32 bits. But it counts these numbers up from a random start, by at most one for each
        connection. So any other number is a name.
        """
        if len(routing_id) != 5 or routing_id[0]:
            return True
        self._connections.read_events()
        steps = (int.from_bytes(routing_id) - self._first_number) % 2**32
        return steps > self._connections.accepted

    def _release_names(self) -> None:
        """Let new connections take names over again, unless a named client waits. Call this before
        reading the socket, which is when libzmq admits them."""
        if self._guards_names:
            self._connections.read_events()
            waiting = self._waiting_clients()
            self._guard_names(any(one.is_named and not one.has_ended for one in waiting))

    def _guard_names(self, guards: bool) -> None:
        if guards != self._guards_names:
            self._guards_names = guards
            self.socket.router_handover = not guards

    # --- leaving ----------------------------------------------------------------------------------

    def _on_connection_event(self) -> None:
        self._connections.read_events()
        self._release_names()
        if self._unmatched:
            self._forget_idle_unmatched()

    def _end(self, client: ConnectedClient) -> None:
        client.has_ended = self.is_readable = True
        self._leaving[client] = None

    def _remove(self, ended: Iterable[ConnectedClient]) -> list[ConnectedClient]:
        """Forget and return those of the ended clients that have no more messages."""
        gone = [client for client in ended if client not in self._leaving]
        for client in gone:
            self._forget(client)
        return gone

    def _forget_idle_unmatched(self) -> None:
        """Forget the idle clients whose connection is unknown, because they may have left. One that
        is still there gets the same id with its next message."""
        for client in self._unmatched - {*self._waiting_clients()}:
            if not client.undelivered_bytes:
                self._forget(client)

    def _forget(self, client: ConnectedClient) -> None:
        self._unmatched.discard(client)
        if self.clients.get(client.routing_id) is client:
            del self.clients[client.routing_id]

    def close(self) -> None:
        """Stop listening, and close the socket. Wait at most LINGER_S for unsent replies."""
        self._connections.close()
        self.socket.close()
        if self._listener is not None:
            self._listener.close()
        self.context.term()


def _open_socket(context: zmq.SyncContext, max_body_bytes: int) -> zmq.Socket[bytes]:
    router = context.socket(zmq.ROUTER)
    router.router_mandatory = router.router_handover = True
    # ``bind`` copies this value for its connections. If only ``close`` set it, a client that leaves
    # at that moment with unsent replies could make libzmq wait for ever.
    router.linger = int(LINGER_S * 1000)
    # libzmq's limit for replies would count messages. ``ConnectedClient`` counts their bytes.
    router.sndhwm = 0
    router.rcvhwm = UNREAD_REQUESTS_MAX
    router.maxmsgsize = balancer_frame_bytes_max(max_body_bytes)
    router.setsockopt(zmq.METADATA, CLUSTER_PROPERTY + b":balancer")
    router.tcp_keepalive = 1
    router.tcp_keepalive_idle = KEEPALIVE["TCP_KEEPIDLE"]
    router.tcp_keepalive_intvl = KEEPALIVE["TCP_KEEPINTVL"]
    router.tcp_keepalive_cnt = KEEPALIVE["TCP_KEEPCNT"]
    return router


def _first_number_of(context: zmq.SyncContext, router: zmq.Socket[bytes]) -> int:
    """Return the number in the first routing id that a new ROUTER makes up."""
    router.bind("inproc://first-number")
    with context.socket(zmq.DEALER) as probe:
        probe.connect("inproc://first-number")
        probe.send(b"")
        routing_id, _ = router.recv_multipart()
    return int.from_bytes(routing_id)


def _descriptor_of(frame: zmq.Frame) -> int | None:
    """Return the descriptor on which a frame has arrived, or None for ZMTP 1 and 2."""
    try:
        return int(frame.get(zmq.SRCFD))
    except zmq.ZMQError:
        return None
