"""Accept connections to the worker's port, limit their number, and log refusals.

Each connection has a thread, because blocking calls copy bytes with the fewest system calls.
"""

import math
import socket
import threading
from collections import Counter
from collections.abc import Callable, Sequence
from contextlib import suppress
from time import monotonic

from balancer.net.listener import Acceptor, Listener
from balancer.process.event_loop import Loop
from balancer.remote.supervisor.handshake import Handshake
from balancer.remote.supervisor.relay import LINGER_S, relay, shut_down
from balancer.wire.encoding import WireError
from balancer.wire.zmtp.curve_handshake import LOG_INTERVAL_S, TOO_MANY

HANDSHAKES_MAX = 64
CONNECTIONS_MAX = 120
"""Each has two descriptors, and macOS allows a process 256 by default."""
NO_THREADS = "no thread can be started: raise `ulimit -u`"


class Connections:
    """All connections. ``paths`` returns the worker's Unix socket for each current secret."""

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
        self._handshakes: dict[socket.socket, str] = {}
        """The host of each peer that has not proved its key yet, the oldest first."""
        self._logged_at: dict[str, float] = {}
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
            if len(self._handshakes) >= HANDSHAKES_MAX:
                self._make_room()
            self._handshakes[peer] = host
            self._count += 1
        thread = threading.Thread(target=self._serve, args=(peer, host, self._paths()), daemon=True)
        try:
            thread.start()
        except RuntimeError:
            self._report(host, NO_THREADS)
            self._close(peer)

    def _make_room(self) -> None:
        """End the oldest handshake of the host with the most, so that it keeps no other out."""
        [(busiest, _)] = Counter(self._handshakes.values()).most_common(1)
        oldest = next(peer for peer, host in self._handshakes.items() if host == busiest)
        shut_down(oldest)
        self._report(self._handshakes.pop(oldest), TOO_MANY)

    def _serve(self, peer: socket.socket, host: str, paths: Sequence[str]) -> None:
        try:
            # A peer that just leaves is not logged: health checks and the balancer's diagnosis do.
            with suppress(OSError), Handshake(peer).complete(paths) as worker:
                with self._changed:
                    self._handshakes.pop(peer, None)
                relay(peer, worker)
        except WireError as error:
            self._report(host, str(error))
        finally:
            self._close(peer)

    def _close(self, peer: socket.socket) -> None:
        with self._changed:
            self._handshakes.pop(peer, None)
            peer.close()
            self._count -= 1
            self._changed.notify()

    def _report(self, host: str, cause: str) -> None:
        """Log each cause at most once a minute. No cause contains text from a peer."""
        with self._changed:
            if monotonic() < self._logged_at.get(cause, -math.inf) + LOG_INTERVAL_S:
                return
            self._logged_at[cause] = monotonic()
        self._log(f"a peer at {host} was refused: {cause}")
