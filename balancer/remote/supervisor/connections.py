"""Accept connections to the worker's port, limit their number, and log refusals.

Each connection has a thread, because blocking calls copy bytes with the fewest system calls.
"""

import socket
import threading
from collections.abc import Callable, Sequence
from contextlib import suppress
from time import monotonic

from balancer.net.admission import HandshakeLimit, LogThrottle
from balancer.net.listener import Acceptor, Listener
from balancer.process.event_loop import Loop
from balancer.remote.supervisor.handshake import Handshake
from balancer.remote.supervisor.relay import LINGER_S, relay, shut_down
from balancer.wire.encoding import WireError
from balancer.wire.zmtp.curve_handshake import TOO_MANY

HANDSHAKES_MAX = 64
CONNECTIONS_MAX = 120
"""Each has two descriptors, and macOS allows a process 256 by default."""
NO_THREADS = "no thread can be started: raise `ulimit -u`"


class Connections:
    """Accepts peers at the worker's port, and relays those that have the key. ``paths`` returns
    the worker's Unix socket for each current secret."""

    def __init__(
        self,
        loop: Loop,
        listener: Listener,
        paths: Callable[[], Sequence[str]],
        log: Callable[[str], None],
    ) -> None:
        self._paths = paths
        self._log = log
        self._changed = threading.Condition()
        self._count = 0
        self._handshakes = HandshakeLimit[socket.socket](HANDSHAKES_MAX)
        self._throttle = LogThrottle()
        self._acceptor = Acceptor(
            listener,
            loop.selector,
            loop.after,
            room=lambda: CONNECTIONS_MAX - self._count,
            on_full=lambda: log(f"new connections wait, because {self._count} are open"),
            on_accepted=self._on_connected,
        )

    def finish(self) -> None:
        """Stop listening, and wait a short time until the last reply has left."""
        self._acceptor.close()
        with self._changed:
            self._changed.wait_for(lambda: self._count == len(self._handshakes), LINGER_S)

    def _on_connected(self, peer: socket.socket) -> None:
        try:
            host = peer.getpeername()[0]
        except OSError:  # it has disconnected already
            peer.close()
            return
        with self._changed:
            if self._handshakes.is_full:
                evicted = self._handshakes.next_to_evict()
                shut_down(evicted)
                self._report(self._handshakes.remove(evicted), TOO_MANY)
            self._handshakes.add(peer, host, monotonic())
            self._count += 1
        thread = threading.Thread(target=self._serve, args=(peer, host, self._paths()), daemon=True)
        try:
            thread.start()
        except RuntimeError:
            self._report(host, NO_THREADS)
            self._close(peer)

    def _serve(self, peer: socket.socket, host: str, paths: Sequence[str]) -> None:
        try:
            # A peer that just leaves is not logged: health checks and the balancer's diagnosis do.
            with suppress(OSError), Handshake(peer).complete(paths) as worker:
                with self._changed:
                    self._handshakes.remove(peer)
                relay(peer, worker)
        except WireError as error:
            self._report(host, str(error))
        finally:
            self._close(peer)

    def _close(self, peer: socket.socket) -> None:
        with self._changed:
            self._handshakes.remove(peer)
            peer.close()
            self._count -= 1
            self._changed.notify()

    def _report(self, host: str, cause: str) -> None:
        """Log each cause at most once a minute. No cause contains text from a peer."""
        with self._changed:
            if not self._throttle.allows(cause, monotonic()):
                return
        self._log(f"a peer at {host} was refused: {cause}")
