"""Make up the facts about a request that a handler gets from ``current()``."""

from balancer.worker.current_request import Current


def about() -> Current:
    return Current("r1", 1, deadline=1_000.0)
