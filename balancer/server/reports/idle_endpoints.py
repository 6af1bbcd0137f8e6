"""Warn if requests wait for a busy pool while a later pool of endpoints is idle.

Endpoints are the addresses of workers that the user has started separately. The order of the pools
is the order of failover.
"""

from itertools import combinations, islice

from balancer.control.log_events import LogEvent
from balancer.core.dispatcher import Dispatcher
from balancer.core.pools.pool import Pool
from balancer.server.reports.log_messages import LogMessage

REQUESTS_EXAMINED_MAX = 100
"""How many of a pool's waiting requests are examined at most, so that a long queue does not make
the check slow."""


class IdleEndpoints:
    """Creates one warning for each pool of endpoints that is idle while an earlier pool is full.

    The user may have added the endpoints to get more capacity. But a later pool is only a fallback:
    it gets just the requests that the earlier pools cannot answer.
    """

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
                fields = {"event": LogEvent.IDLE_ENDPOINTS, "pool": idle.name}
                messages.append(LogMessage("warning", text, fields))
        return messages


def _could_help(idle: Pool, busy: Pool, dispatcher: Dispatcher) -> bool:
    """Return True if an idle endpoint of the pool ``idle`` could take a request that waits for the
    full pool ``busy``. Return False if the user has set ``weight`` or ``overflow``, and so has
    already chosen how the two pools share the work."""
    is_chosen = busy.overflow is idle or idle.settings.weight is not None
    if is_chosen or busy.idle or busy.spares or not busy.serving:
        return False
    waiting = islice(dispatcher.queue.all_in(busy), REQUESTS_EXAMINED_MAX)
    has_idle_endpoint = any(not worker.is_ours for worker in idle.idle.values())
    return has_idle_endpoint and any(idle in request.placement.pools for request in waiting)
