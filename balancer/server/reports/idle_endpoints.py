"""Tell the log that requests wait for a busy pool, while a later pool of endpoints is idle."""

from itertools import combinations, islice

from balancer.core.dispatcher import Dispatcher
from balancer.core.pools.pool import Pool
from balancer.server.reports.log_messages import LogMessage

REQUESTS_EXAMINED_MAX = 100
"""Bounds the work for a long queue."""


class IdleEndpoints:
    """Makes one message for each such pool. Its user may have meant to add capacity, but a later
    pool gets only the requests that the earlier ones cannot answer."""

    def __init__(self) -> None:
        self._reported: set[str] = set()

    def advice(self, dispatcher: Dispatcher) -> list[LogMessage]:
        messages = []
        for busy, idle in combinations(dispatcher.pools, 2) if len(dispatcher.queue) else ():
            if idle.name not in self._reported and _could_help(idle, busy, dispatcher):
                self._reported.add(idle.name)
                text = (
                    f"requests wait for pool '{busy.name}' while pool '{idle.name}' is idle, which "
                    "is only its fallback; to share the work, list these endpoints in the pool "
                    f"'{busy.name}' instead, or give it overflow = \"{idle.name}\""
                )
                fields = {"event": "idle_endpoints", "pool": idle.name}
                messages.append(LogMessage("warning", text, fields))
        return messages


def _could_help(idle: Pool, busy: Pool, dispatcher: Dispatcher) -> bool:
    """Return True if an idle endpoint could take a request that waits for a full pool. With a
    weight or an overflow, the user has already chosen how the two pools share the work."""
    is_chosen = busy.overflow is idle or idle.settings.weight is not None
    if is_chosen or busy.idle or busy.spares or not busy.serving:
        return False
    waiting = islice(dispatcher.queue.all_in(busy), REQUESTS_EXAMINED_MAX)
    has_idle_endpoint = any(not worker.is_ours for worker in idle.idle.values())
    return has_idle_endpoint and any(idle in request.placement.pools for request in waiting)
