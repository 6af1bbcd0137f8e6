"""Let a client learn which request its own process works on, if that process is a worker.

The client sends that id with each call. So the balancer knows which calls come from its handlers.
"""

from collections.abc import Callable

find_id: list[Callable[[], str | None]] = [lambda: None]
"""A list with one item: the function that returns the id, or None. A worker sets it."""
