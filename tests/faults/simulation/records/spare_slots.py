"""The model's record of the pools with a range of workers, and of their spare slots.

A spare slot has no worker at present. The core may start one in it on demand.
"""

from collections.abc import Mapping

from balancer.protocol.pool_settings import WorkerRange
from balancer.router.core import events as ev

_FREE = "free"
_STARTING = "starting"
_STOPPING = "stopping"


class SpareSlots:
    """The spare slots. A slot stays here until the worker that was started in it is ready."""

    def __init__(self, ranges: Mapping[str, WorkerRange]) -> None:
        self.ranges = dict(ranges)
        self.pool_of: dict[str, str] = {}
        self._states: dict[str, str] = {}

    def slots_of(self, pool: str) -> list[str]:
        return [slot for slot, name in self.pool_of.items() if name == pool]

    def free(self, pool: str) -> list[str]:
        return [slot for slot in self.slots_of(pool) if self._states[slot] is _FREE]

    def starting(self, pool: str) -> list[str]:
        return [slot for slot in self.slots_of(pool) if self._states[slot] is _STARTING]

    def stopping(self, pool: str) -> list[str]:
        return [slot for slot in self.slots_of(pool) if self._states[slot] is _STOPPING]

    def count_places(self, pool: str) -> int:
        """Return how many requests the workers of the pool's spare slots could take at once."""
        bounds = self.ranges.get(pool)
        return len(self.slots_of(pool)) * (1 if bounds is None else bounds.concurrency)

    def note_spare(self, slot: str, pool: str, *, is_free: bool) -> None:
        self.pool_of[slot] = pool
        self._states[slot] = _FREE if is_free else _STOPPING

    def note_added(self, slot: str) -> None:
        self._states[slot] = _STARTING

    def forget(self, slot: str) -> None:
        """Remove the slot, because its worker is ready or the slot is gone."""
        self.pool_of.pop(slot, None)

    def note_reconfigured(self, event: ev.Reconfigured) -> None:
        settings = event.settings.items()
        self.ranges = {pool: one.range for pool, one in settings if one.range is not None}
