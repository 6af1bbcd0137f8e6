"""Keep track of the spare slots of pools on Dask, and tell the balancer of each change."""

from collections.abc import Iterable

from balancer.config.pools import PoolConfig
from balancer.launcher.context import LauncherContext
from balancer.launcher.workers.scaling_log import ScalingLog


class DaskSpares:
    """The slots on Dask that get a worker only on demand.

    When a slot becomes spare, its worker may still be running. The slot is *free* once the Dask
    process reports that this worker has ended. A new worker starts only in a free slot.
    """

    def __init__(self, context: LauncherContext, scaling_log: ScalingLog) -> None:
        self._context = context
        self._scaling_log = scaling_log
        self.names: set[str] = set()
        self.starting: set[str] = set()
        """The slots that have just stopped being spare. A slot stays here until the balancer uses
        its new worker, or that worker has failed.
        """
        self.stopping: set[str] = set()
        """The slots that have become spare after they were in use, and are not free yet."""
        self._free: set[str] = set()
        self._pools: dict[str, PoolConfig] = {}
        """The pool of every configured slot, by the slot's name."""

    def apply_config(self) -> None:
        """Apply the numbers of workers in the latest configuration. In a pool with a range, each
        new slot begins as a spare one, except for the first slots, whose workers start with the
        cluster.
        """
        pools = self._context.config.pools
        for pool in pools:
            if pool.workers_min is not None:
                first = 0 if self._pools else pool.first_workers
                self.names.update(pool.slots[first:] - self._pools.keys())
        self._pools = {slot: pool for pool in pools for slot in pool.slots}
        self.names.intersection_update(self._pools)
        self.starting.intersection_update(self._pools)
        self.stopping &= self.names
        self._free &= self.names

    def tell_balancer(self) -> None:
        """Tell the balancer which slots are spare. Call this after sending it a configuration."""
        for slot in self._pools:
            if slot in self.names:
                self._tell_slot_state(slot)

    def start(self, slot: str) -> bool:
        """If the slot is free, make it stop being spare and return True. Otherwise return False. In
        both cases, tell the balancer the slot's state.
        """
        is_free = slot in self._free
        if is_free:
            self._free.remove(slot)
            self.names.remove(slot)
            self.starting.add(slot)
        self._tell_slot_state(slot)
        return is_free

    def stop(self, slot: str) -> bool:
        """Make a slot spare. Return False if it is spare already, or is no longer configured."""
        if slot in self.names or slot not in self._pools:
            return False
        self.names.add(slot)
        self.starting.discard(slot)
        self.stopping.add(slot)
        self._tell_slot_state(slot)
        return True

    def is_above_lower_bound(self, slot: str) -> bool:
        """Return True if the slot's pool has more workers than the lower bound of its range."""
        pool = self._pools.get(slot)
        return pool is not None and self._number_now(pool) > pool.count.least

    def on_free(self, slots: Iterable[str]) -> None:
        """Record that these spare slots have no process."""
        for slot in slots:
            if slot in self.names and slot not in self._free:
                self.stopping.discard(slot)
                self._free.add(slot)
                self._tell_slot_state(slot)

    def record(self, slot: str, step: int) -> None:
        """Tell the scaling log that this slot's worker was started on demand (``step`` is +1), or
        was stopped because it was idle (-1).
        """
        pool = self._pools[slot]
        if pool.workers_min is not None:
            self._scaling_log.record(pool.name, step, self._number_now(pool))

    def _tell_slot_state(self, slot: str) -> None:
        pool = self._pools.get(slot)
        if pool is None:
            return
        send = self._context.send_to_balancer
        if slot in self.names:
            send({"op": "spare", "slot": slot, "pool": pool.name, "is_free": slot in self._free})
        else:
            send({"op": "add", "slot": slot, "pool": pool.name})

    def _number_now(self, pool: PoolConfig) -> int:
        return len(set(pool.slots) - self.names)
