"""Let a client that is used inside a worker find out which request that worker is running.

The client sends the id of that request with each call, so that the balancer can recognize the calls
that come from its own handlers.
"""

from collections.abc import Callable

find_id: list[Callable[[], str | None]] = [lambda: None]
"""A list with one item: the function that returns the id, or None. A worker sets it."""
