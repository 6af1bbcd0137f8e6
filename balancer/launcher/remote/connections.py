"""Accept connections at a remote worker's port, check their key, and start their relays.

A relay copies the bytes of one connection to the worker process and back (``relay.py``). Each
connection has its own threads, because blocking calls copy bytes with the fewest system calls. A
kill order comes on a connection of its own (``protocol/wire/zmtp/kill_order.py``).
"""

import select
import socket
import threading
from collections.abc import Callable, Sequence
from contextlib import suppress
from time import monotonic

from balancer.launcher.remote.relay import LINGER_S, Relay, receive, shut_down
from balancer.launcher.remote.shared_worker import Peer, warning_about
from balancer.protocol.net.delivery import LOOK_INTERVAL_S, describe_stall
from balancer.protocol.net.handshake_limit import HandshakeLimit
from balancer.protocol.net.listener import Acceptor, Listener
from balancer.protocol.net.log_throttle import LogThrottle
from balancer.protocol.wire.encoding import WireError
from balancer.protocol.wire.lane_messages import GREETING_END
from balancer.protocol.wire.zmtp import exit_question
from balancer.protocol.wire.zmtp.curve_handshake import (
    BYTES_MAX,
    GREETING,
    TIMEOUT_S,
    TOO_MANY,
    TOO_SLOW,
    CurveHandshake,
)
from balancer.protocol.wire.zmtp.kill_order import allows_unwinding, token_in
from balancer.system.process.event_loop import Loop

HANDSHAKES_MAX = 64
CONNECTIONS_MAX = 120
"""The most connections at a time. Each takes two descriptors, and by default macOS allows a process
only 256.
"""
NO_THREADS = "no thread can be started: raise `ulimit -u`"
PEERS_CHECK_S = 0.5

OnKillOrder = Callable[[bytes, bool], None]
"""A callback for a kill order. It gets the token that identifies the balancer's connection, and
whether the handler may unwind.
"""


class PeerConnections:
    """Accepts peers at the worker's port, and relays the bytes of those that have the key.

    - ``paths`` returns the path of the worker's Unix socket for each current secret.
    - ``on_kill_order`` is called for each kill order, in the thread of that connection. If it is
      None, kill orders are not recognized.
    - ``greeting`` returns the first bytes to send on a new connection.
    - ``watch_end`` is called for each new connection. It returns a function, whose result is sent
      to the peer after the worker has closed that connection.
    - ``answer_exit`` returns the answer to a question how a worker has ended, in the thread of that
      connection.
    """

    def __init__(
        self,
        loop: Loop,
        listener: Listener,
        paths: Callable[[], Sequence[str]],
        log: Callable[[str], None],
        on_kill_order: OnKillOrder | None = None,
        *,
        has_lanes: bool = False,
        greeting: Callable[[], bytes] = lambda: GREETING,
        watch_end: Callable[[], Callable[[], bytes]] = lambda: bytes,
        answer_exit: Callable[[bytes], bytes] = lambda name: b"",
    ) -> None:
        self._answer_exit = answer_exit
        self._watch_end = watch_end
        self._on_kill_order = on_kill_order
        end = GREETING_END if has_lanes else b""
        self._greeting: Callable[[], bytes] = lambda: greeting()[: len(GREETING) - len(end)] + end
        self._paths = paths
        self._log = log
        self._changed = threading.Condition()
        self._connection_count = 0
        self._handshakes = HandshakeLimit[socket.socket](HANDSHAKES_MAX)
        self._throttle = LogThrottle()
        self._listener = listener
        self._relays: set[Relay] = set()
        self._loop = loop
        self._check_peers()
        Acceptor(
            listener,
            loop.selector,
            loop.after,
            room=lambda: CONNECTIONS_MAX - self._connection_count,
            on_full=lambda: log(
                f"new connections wait, because {self._connection_count} connections are open, and "
                "the worker cannot accept more"
            ),
            on_accepted=self._on_connected,
        )

    def on_worker_closed(self) -> None:
        """Handle a worker that has served its last request and is exiting. From now on, disconnect
        each of the current peers if it stops receiving the worker's last replies."""
        with self._changed:
            for relay in self._relays:
                relay.begin_end()

    def finish(self, ends_at: Callable[[], float]) -> None:
        """Run the event loop until the peers have received their last replies and disconnected,
        then stop listening. Give up at the time that ``ends_at`` returns, but not before LINGER_S
        has passed. ``ends_at`` is called repeatedly, because a second Ctrl-C cuts the wait short.
        """
        least = monotonic() + LINGER_S
        while not self._have_all_left() and monotonic() < max(least, ends_at()):
            self._loop.after(0.0, self._watch_ends)
            self._loop.turn()
        self._listener.close()
        with self._changed:
            if any(one.delivery and not one.delivery.is_complete for one in self._relays):
                self._log(
                    "the worker stops before its last reply has been delivered, so that reply may "
                    "be lost; raise --stop-grace to allow more time for sending it"
                )

    def _have_all_left(self) -> bool:
        with self._changed:
            return self._changed.wait_for(
                lambda: self._connection_count == len(self._handshakes), LOOK_INTERVAL_S
            )

    def _watch_ends(self) -> None:
        with self._changed:
            for host in [one.activity.host for one in self._relays if one.watch_end()]:
                if self._throttle.allows("stalled", monotonic()):
                    self._log(f"a peer at {host} was disconnected: {describe_stall()}")

    def _check_peers(self) -> None:
        self._loop.after(PEERS_CHECK_S, self._check_peers)
        self._watch_ends()
        with self._changed:
            warning = warning_about([one.activity for one in self._relays])
            is_due = warning and self._throttle.allows("two clusters", monotonic())
        if is_due:
            self._log(warning)

    def _on_connected(self, peer: socket.socket) -> None:
        try:
            host = peer.getpeername()[0]
        except OSError:  # the peer has disconnected already
            peer.close()
            return
        with self._changed:
            if self._handshakes.is_full:
                evicted = self._handshakes.next_to_evict()
                shut_down(evicted)
                self._report(self._handshakes.remove(evicted), TOO_MANY)
            self._handshakes.add(peer, host, monotonic())
            self._connection_count += 1
        thread = threading.Thread(target=self._serve, args=(peer, host, self._paths()), daemon=True)
        try:
            thread.start()
        except RuntimeError:
            self._report(host, NO_THREADS)
            self._close(peer)

    def _serve(self, peer: socket.socket, host: str, paths: Sequence[str]) -> None:
        relay = None
        last_bytes = self._watch_end()
        try:
            # A peer that disconnects during the handshake (OSError) is not logged. Health checks do
            # that routinely, and so does a balancer that looks for the cause of a failure.
            handshake = PeerHandshake(
                peer, self._on_kill_order, self._greeting(), self._answer_exit
            )
            with suppress(OSError), handshake.complete(paths) as worker:
                relay = Relay(peer, worker, Peer(host, monotonic(), monotonic()))
                with self._changed:
                    self._handshakes.remove(peer)
                    self._relays.add(relay)
                relay.run(last_bytes)
        except WireError as error:
            self._report(host, str(error))
        finally:
            with self._changed:
                self._relays -= {relay}
            self._close(peer)

    def _close(self, peer: socket.socket) -> None:
        with self._changed:
            self._handshakes.remove(peer)
            peer.close()
            self._connection_count -= 1
            self._changed.notify()

    def _report(self, host: str, cause: str) -> None:
        """Log that a peer was refused, at most once a minute for each cause. The causes are
        messages of this package and contain no data from the peer, so a peer cannot write into the
        log."""
        with self._changed:
            if not self._throttle.allows(cause, monotonic()):
                return
        self._log(f"a peer at {host} was refused: {cause}")


class PeerHandshake:
    """Runs the encryption handshake of one incoming connection.

    The key file may have several secrets. The worker has one socket for each, and these sockets are
    tried in turn. A handshake has so few bytes that ``sendall`` on a non-blocking socket always
    finds room for them.
    """

    def __init__(
        self,
        peer: socket.socket,
        on_kill_order: OnKillOrder | None = None,
        greeting: bytes = GREETING,
        answer_exit: Callable[[bytes], bytes] = lambda name: b"",
    ) -> None:
        self._answer_exit = answer_exit
        self._peer = peer
        self._on_kill_order = on_kill_order
        self._ends_at = monotonic() + TIMEOUT_S
        self._curve = CurveHandshake(greeting)

    def complete(self, paths: Sequence[str]) -> socket.socket:
        """Run the handshake, and return the connection to the worker's socket that accepts the
        peer. Raise WireError with the cause of a refusal. Raise OSError if the peer leaves or has
        only brought a kill order or a question, or if the worker is not ready."""
        try:
            while not self._curve.has_opening:
                self._wait(self._peer)
                self._read_peer()
                if self._on_kill_order and (token := token_in(self._curve.received)):
                    self._on_kill_order(token, allows_unwinding(self._curve.received))
                    raise ConnectionAbortedError
                if name := exit_question.name_in(self._curve.received):
                    self._peer.sendall(self._curve.take_output() + self._answer_exit(name))
                    raise ConnectionAbortedError
            return self._find_socket(paths)
        finally:
            self._send_output()

    def _find_socket(self, paths: Sequence[str]) -> socket.socket:
        refusals = 0
        for path in paths:
            with socket.socket(socket.AF_UNIX) as worker:
                worker.setblocking(False)
                if worker.connect_ex(path):
                    continue  # the worker has ended, or has not read this secret yet
                if self._is_accepted_by(worker, path):
                    return socket.socket(fileno=worker.detach())
                refusals += 1
        if not paths or refusals < len(paths):
            raise ConnectionRefusedError
        raise self._curve.refuse_key()

    def _is_accepted_by(self, worker: socket.socket, path: str) -> bool:
        """Relay the encryption handshake between an incoming connection and one socket of the
        worker. Return True if it succeeds, and False if the socket has another secret."""
        data = self._read_first_bytes(worker)
        worker.sendall(self._curve.received)
        while not self._curve.on_socket_data(data):
            while self._wait(worker, self._peer) is self._peer:
                worker.sendall(self._read_peer())
            if not (data := _read(worker)):
                self._check_still_listens(path)
                self._curve.on_socket_closed()
                return False
        return True

    def _check_still_listens(self, path: str) -> None:
        """Raise OSError if the worker no longer listens at ``path``.

        The worker has just closed a connection during the handshake. It does so when it refuses the
        peer's key, but also when it exits, and an exit must not be reported as a wrong key.
        """
        with socket.socket(socket.AF_UNIX) as worker:
            worker.setblocking(False)
            worker.connect(path)
            self._read_first_bytes(worker)

    def _read_first_bytes(self, worker: socket.socket) -> bytes:
        self._wait(worker)
        if not (data := _read(worker)):
            raise ConnectionResetError
        return data

    def _wait(self, *sockets: socket.socket) -> socket.socket:
        """Send the peer the pending handshake bytes, then wait for a readable socket and return
        it."""
        self._send_output()
        poll = select.poll()
        for connection in sockets:
            poll.register(connection, select.POLLIN)
        ready = dict(poll.poll(max(0.0, self._ends_at - monotonic()) * 1000))
        if not ready:
            raise WireError(TOO_SLOW)
        return next(one for one in sockets if one.fileno() in ready)

    def _read_peer(self) -> bytes:
        data = _read(self._peer)
        if not data:
            raise ConnectionResetError
        self._curve.on_peer_data(data)
        return data

    def _send_output(self) -> None:
        if data := self._curve.take_output():
            with suppress(OSError):  # if the peer is gone, the next read reports that
                self._peer.sendall(data)


def _read(connection: socket.socket) -> bytes:
    return receive(connection, BYTES_MAX + 1)
