"""Let a client that is used inside a worker find out which request that worker is running.

The client sends the id of that request with each call, so that the balancer can recognize the calls
that come from its own handlers.
"""

from collections.abc import Callable


def _no_request() -> None:
    return None


find_id: Callable[[], str | None] = _no_request
"""The function that returns the id of the running request, or None if there is no such request. A
worker replaces this default when it starts.
"""
