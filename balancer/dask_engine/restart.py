"""Follow one restart of workers until it is complete or has failed."""

import time
from collections.abc import Collection, Iterable

from balancer.dask_engine.host import Host
from balancer.dask_engine.placed_worker import PlacedWorker
from balancer.dask_engine.placement import Placement


class RestartFailed(Exception):
    """The text says why, and what to do."""


class Restart:
    """Wait for the replacement of the workers that exist now: the named one, or all."""

    def __init__(self, name: str | None, waiter: float | None, hosts_timeout_s: float) -> None:
        """``waiter`` identifies the command that waits for the result, if there is one."""
        self.name = name
        self.waiter = waiter
        self._began_at = time.monotonic()
        self._hosts_timeout_s = hosts_timeout_s

    def is_complete(
        self, pools: Iterable[Placement], workers: Iterable[PlacedWorker], hosts: Collection[Host]
    ) -> bool:
        """Return True if the old workers have ended, and the balancer uses a new one in each slot.
        Raise RestartFailed if a new one cannot start."""
        if not hosts and time.monotonic() > self._began_at + self._hosts_timeout_s:
            raise RestartFailed("there is no Dask worker: start one, then restart again")
        are_in_use = True
        for pool in pools:
            for number in range(1, pool.size + 1):
                if self._covers(name := f"{pool.name}-{number}"):
                    started_at, error = pool.failures.get(number, (0.0, ""))
                    if started_at > self._began_at:
                        raise RestartFailed(
                            f"{name} starts on no Dask worker ({error}); running workers keep "
                            "serving: correct the error, then restart again"
                        )
                    are_in_use &= number in pool.current and pool.current[number].is_in_use
        covered = (worker for worker in workers if self._covers(worker.name))
        return are_in_use and all(worker.started_at > self._began_at for worker in covered)

    def _covers(self, name: str) -> bool:
        return self.name in (None, name)
