"""Notice a ``map`` that is never read. A map is lazy, so none of its calls runs then."""

from collections.abc import AsyncIterator, Iterator
from os import getpid
from typing import Any

from balancer.client.error_replies import USED_AFTER_CLOSE
from balancer.client.map_plan import MapPlan
from balancer.client.program_state import is_failing

KEPT_MAX = 100
"""How many unread maps a client remembers. A server may leave any number of empty ones."""
NEVER_READ = (
    "a map() was never read, so none of its calls has run: read its results before the client is "
    "closed, for example with list(client.map(…))"
)


class UnreadMaps:
    """The maps of one client from which no result has been asked yet. It is thread-safe."""

    def __init__(self) -> None:
        self._inputs: dict[MapPlan, tuple[int, Iterator[Any] | AsyncIterator[Any]]] = {}
        """For each map: the pid of the process that has created it, and its payloads."""
        self._reported: MapPlan | None = None
        """The map for which ``check`` has raised. That has used up its first payload."""

    def add(self, plan: MapPlan, payloads: Iterator[Any] | AsyncIterator[Any]) -> None:
        self._inputs[plan] = getpid(), payloads
        for oldest in [*self._inputs][:-KEPT_MAX]:
            self._inputs.pop(oldest, None)

    def begin(self, plan: MapPlan) -> None:
        """Record that the map is being read. Raise RuntimeError if it is too late for that."""
        if plan is self._reported:
            raise RuntimeError(USED_AFTER_CLOSE)
        self._inputs.pop(plan, None)

    def check(self) -> None:
        """Forget all maps. Raise RuntimeError if one had a payload, unless the program is failing.

        An empty map may stay unread, as it does in ``zip(items, client.map(items))``.
        """
        inputs, self._inputs = self._inputs, {}
        if not inputs or is_failing():
            return
        for plan, (pid, payloads) in [*inputs.items()]:
            if pid == getpid() and _has_payload(payloads):
                self._reported = plan
                raise RuntimeError(NEVER_READ)


def _has_payload(payloads: Iterator[Any] | AsyncIterator[Any]) -> bool:
    """Return False only if the iterator is certainly empty."""
    try:
        return not isinstance(payloads, Iterator) or any(True for _ in payloads)
    except Exception:  # for example, the file with the payloads is closed by now
        return True
