"""Follow the connections of the ROUTER socket: report their ends, and limit their number.

libzmq accepts and closes the connections in a thread of its own. Its *monitor* reports each of
these events with the connection's file descriptor.
"""

import os
import socket
from collections.abc import Callable
from contextlib import suppress
from time import monotonic

import zmq

from balancer.protocol.net.log_throttle import LogThrottle
from balancer.protocol.net.zmq_socket import Monitor
from balancer.router.clients.connected_client import ConnectedClient

_ACCEPTED, _DISCONNECTED = int(zmq.EVENT_ACCEPTED), int(zmq.EVENT_DISCONNECTED)
_GREETED = int(zmq.EVENT_HANDSHAKE_SUCCEEDED)


class Connections:
    """The open connections of a ROUTER socket, each with its client."""

    def __init__(
        self,
        context: zmq.SyncContext,
        router: zmq.Socket[bytes],
        connections_max: int,
        on_full: Callable[[int], None],
        on_ended: Callable[[ConnectedClient], None],
    ) -> None:
        """Monitor ``router``. A connection beyond ``connections_max`` is ended at once, and
        ``on_full`` then gets that limit, at most once a minute. ``on_ended`` gets each client whose
        connection has ended."""
        self._connections_max = connections_max
        self._on_full = on_full
        self._on_ended = on_ended
        self._throttle = LogThrottle()
        self._monitor = Monitor(context, router, _ACCEPTED | _GREETED | _DISCONNECTED)
        self.accepted = 0
        """How many connections libzmq has accepted so far."""
        self._clients: dict[int, set[ConnectedClient]] = {}
        """The clients of each open descriptor. There are several if the descriptor was reused
        before the first message of an earlier client was read."""
        self._ungreeted: set[int] = set()
        """The descriptors that were accepted since the latest handshake has ended. libzmq does not
        tell whose handshake that was."""
        self._surplus: set[int] = set()
        """The descriptors of the connections that are to be ended."""
        self._copy = socket.socket(socket.AF_UNIX)
        """Holds a descriptor for ``_turn_away``, which may run when no other is left."""
        self.read_events()  # the monitor's descriptor signals only after a read has found nothing

    def fileno(self) -> int:
        """Return the descriptor that signals when to call ``read_events``."""
        return self._monitor.fileno()

    def may_have_sent(self, descriptor: int | None) -> bool:
        """Return False if a message that has arrived on this descriptor must be that of an earlier
        connection: there is none now, or it is still in its handshake."""
        return descriptor in self._clients and descriptor not in self._ungreeted

    def add(self, client: ConnectedClient, descriptor: int) -> None:
        """Match a client with the connection on which it has sent a message, or report its end."""
        if self.may_have_sent(descriptor):
            self._clients[descriptor].add(client)
        else:
            self._on_ended(client)

    def end(self, client: ConnectedClient) -> None:
        """Report a client as ended, although the monitor has not told so."""
        if client.descriptor in self._clients:
            self._clients[client.descriptor].discard(client)
        self._on_ended(client)

    def read_events(self) -> None:
        """Take in what has happened to the connections, and end those above the limit."""
        self._read_monitor()
        if self._surplus:
            self._turn_away()

    def _read_monitor(self) -> set[int]:
        """Apply the monitor's new events, and return their descriptors."""
        changed = set()
        for event, descriptor in self._monitor.read():
            if event == _GREETED:
                self._ungreeted.clear()
                continue
            changed.add(descriptor)
            self.accepted += event == _ACCEPTED
            # An accept ends the descriptor's earlier connection, too. libzmq reports no disconnect
            # if it has closed a connection on our behalf, as for a handover or an ``unbind``.
            self._surplus.discard(descriptor)
            for client in self._clients.pop(descriptor, ()):
                self._on_ended(client)
            if event == _ACCEPTED and len(self._clients) < self._connections_max:
                self._clients[descriptor] = set()
                self._ungreeted.add(descriptor)
            elif event == _ACCEPTED:
                self._surplus.add(descriptor)
        return changed

    def _turn_away(self) -> None:
        """End the surplus connections. libzmq would accept until no descriptor is left for workers,
        and at a Unix socket it would then abort the process."""
        while self._surplus:
            descriptor = self._surplus.pop()
            with suppress(OSError):
                os.dup2(descriptor, self._copy.fileno(), inheritable=False)
                # libzmq may have closed the descriptor, and used its number for something else. It
                # reports that first, so without a report, the copy is the surplus connection.
                if descriptor not in self._read_monitor():
                    self._copy.shutdown(socket.SHUT_RDWR)
        os.dup2(self.fileno(), self._copy.fileno(), inheritable=False)  # lets go of the connection
        if self._throttle.allows("full", monotonic()):
            self._on_full(self._connections_max)

    def close(self) -> None:
        self._read_monitor()  # closing would wait for ever if libzmq waited to report an event
        self._monitor.close()
        self._copy.close()
