"""Tell the core which calls workers may still run for a balancer that has died.

``run_record.py`` says which calls each worker has got last. Such a run has ended once:

- the worker has answered a ping, or with lanes, its answer to a pulse does not list the lane;
- or its process is gone: a local worker's socket file is removed, or nothing listens at a remote
  worker's address.

A remote worker may never tell, so its run counts as ended shortly after its limit.
"""

import os
from collections.abc import Callable, Container
from contextlib import suppress
from time import monotonic

from balancer.router.core import events as ev
from balancer.router.links.run_record import LeftRecord, read_records

CHECK_INTERVAL_S = 0.05
AFTER_LIMIT_S = 5.0
"""How long a remote worker's supervisor may need to end a run that has reached its limit."""


class InheritedRuns:
    """Watches the runs of earlier balancers until they have ended, and then removes their
    records."""

    def __init__(
        self,
        directory: str,
        emit: Callable[[ev.Event], None],
        after: Callable[[float, Callable[[], None]], None],
    ) -> None:
        self._emit = emit
        self._after = after
        self._records: dict[str, list[LeftRecord]] = {}
        """The records by the address of their worker. Several balancers may have left one."""
        for record in read_records(directory):
            self._records.setdefault(record.address, []).append(record)
        self._calls: frozenset[bytes] = frozenset()
        self._check()

    def note_ended(self, address: str, but_lanes: Container[int] = ()) -> None:
        """Note that the worker at this address runs nothing for an earlier balancer any more,
        except in these lanes."""
        for record in self._records.get(address, ()):
            record.runs[:] = [run for run in record.runs if run.lane in but_lanes]

    def _check(self) -> None:
        overdue_at = monotonic() - AFTER_LIMIT_S
        for address, records in list(self._records.items()):
            for record in records:
                if not record.is_local:
                    record.runs[:] = [run for run in record.runs if run.limit_at > overdue_at]
                elif not os.path.exists(address.removeprefix("ipc://")):
                    record.runs.clear()
            if not any(record.runs for record in records):
                for record in self._records.pop(address):
                    with suppress(OSError):
                        record.path.unlink()
        left = [record for records in self._records.values() for record in records]
        calls = frozenset([run.call for record in left for run in record.runs])
        if calls != self._calls:
            self._calls = calls
            self._emit(ev.RunsInherited(calls))
        if calls:
            self._after(CHECK_INTERVAL_S, self._check)
