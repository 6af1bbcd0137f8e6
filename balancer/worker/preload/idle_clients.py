"""Make it safe to fork workers after the handler's import has created a ``Client`` of this package.

A client's connections do not survive a fork, but the client opens new ones in each process that
uses it. So the template only has to close its own connections, which it can do if no call is in
progress on them.
"""

from typing import Any

from balancer.worker.preload.fork_safe import instances_of


class Clients:
    """Each ``Client`` and ``AsyncClient`` of this process that is not closed."""

    def __init__(self) -> None:
        found = instances_of("balancer.client.client", "BaseClient")
        self._clients: list[Any] = [one for one in found if not one._is_closed]

    def in_use(self) -> str:
        """Return the class name of a client that has an open call, map or stream, or ""."""
        busy = (one for one in self._clients if one._balancer_connections.is_in_use)
        return next((type(one).__name__ for one in busy), "")

    def end_idle_threads(self) -> None:
        """End the threads that only wait for a further ``Client.submit``."""
        for submitted in instances_of("balancer.client.submitted_calls", "SubmittedCalls"):
            submitted.end_idle_thread()

    def disconnect(self) -> None:
        """Close all connections. No other thread may use a client meanwhile."""
        for client in self._clients:
            client._balancer_connections.release()
