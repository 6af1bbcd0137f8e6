"""Run suspects alone in a process, to find the request that kills or blocks workers with lanes.

If a process with lanes dies or its event loop is blocked, any of its requests may be the cause. The
requests that may be to blame are suspects (``suspects.py``). A suspect is *proven* once it is known
to have killed, hung or blocked a process.

One process of the pool is *reserved* for the suspects. It finishes its running requests, and then
takes the suspects one at a time. Among suspects with the same kind of evidence, the newest goes
first, because most requests that crash a process do so at once.

Other requests matter more than the suspects, which may therefore miss their deadlines:

- If a pool has several processes, but only one of them can take requests now, that process is not
  reserved.
- The reservation ends once another request has spent a quarter of its timeout waiting for the
  process.
- A request that may have blocked a pool's only process does not run in that pool again. The
  exception is an item. It runs there again until it is proven, so that one bad job does not make
  the harmless jobs of a ``map`` fail.

A streamed result may never end, so a process that sends one is not reserved. A *late* request,
whose attempt has timed out or was cancelled, may never end either. So a suspect does not wait for a
late request, but runs in the same process. Only a proven suspect stays away from such a process.
"""

from collections.abc import Iterable, Mapping
from math import inf

from balancer.router.core.core_state import CoreState
from balancer.router.core.pools.pool import Pool, Worker
from balancer.router.core.pools.worker_states import IN_ROTATION, State
from balancer.router.core.requests.containment import may_take
from balancer.router.core.requests.queue import Queue
from balancer.router.core.requests.request_lifecycle import Phase, Request
from balancer.router.core.scheduling.attempts import Attempts


class OwnProcess:
    """Reserves a process in each pool whose suspects need one, and sends them to it."""

    def __init__(self, core: CoreState, queue: Queue, attempts: Attempts) -> None:
        self._core = core
        self._queue = queue
        self._attempts = attempts
        self._reserved: dict[Pool, Worker] = {}
        self.running: dict[Request, Worker] = {}
        """The suspects that now run alone and have not timed out, each with its process."""
        self.without_process: dict[Pool, list[Request]] = {}
        """By pool, the suspects that have no process to run in, because every process is
        unavailable or has failed them already. A pool that starts workers on demand starts one for
        them (``scaling.py``)."""
        self.needed_at = inf
        """The earliest instant at which a reservation must end, because other requests will have
        waited too long for the process. Infinity if there is no such instant."""

    @property
    def is_active(self) -> bool:
        return bool(self._reserved or self.without_process)

    def serve(self, waiting: Mapping[Pool, Iterable[Request]], now: float) -> list[Request]:
        """Send suspects to the processes that have become empty for them, and return the suspects
        that were sent. End each reservation that no suspect needs any more, or whose process other
        requests need."""
        self.running = {one: at for one, at in self.running.items() if _runs_in(one, at)}
        self.without_process = {}
        self.needed_at = inf
        sent: list[Request] = []
        for pool in dict.fromkeys([*waiting, *self._reserved]):
            worker = self._reserved.get(pool)
            if worker not in self.running.values():
                suspects = sorted(waiting.get(pool, []), key=_turn)
                worker = self._serve_next(pool, suspects, sent, now)
            needed_at = -inf if worker is None else self._needed_at(worker)
            self._reserve(pool, worker if now < needed_at else None)
            self.needed_at = min(self.needed_at, needed_at if now < needed_at else inf)
        return sent

    def _serve_next(
        self, pool: Pool, suspects: list[Request], sent: list[Request], now: float
    ) -> Worker | None:
        """Return the process to reserve, for the first suspect that has a process to run in. If
        that process is empty already, also send the suspect there and add it to ``sent``."""
        for request in suspects:
            may_have_blocked = request.suspicion.may_have_blocked and not request.awaits_clock
            if may_have_blocked and _count_processes(pool) + len(pool.spares) == 1:
                self._leave_pool(request, pool)
                continue
            worker = self._emptiest_for(request, pool)
            if worker is None:
                continue
            if now >= self._needed_at(worker) or len(worker.at_work()) > _count_late(worker):
                return worker
            self._attempts.start(request, worker, now)
            sent.append(request)
            if request.phase is Phase.RUNNING:  # else it was refused, too near its deadline
                self.running[request] = worker
                return worker
        return None

    def _leave_pool(self, request: Request, pool: Pool) -> None:
        """Exclude the pool for a request that may have blocked its only process, so that the
        request goes to the next pool or ends."""
        request.placement.excluded_pools |= {pool.name}
        self._core.pools.must_reschedule = True

    def _emptiest_for(self, request: Request, pool: Pool) -> Worker | None:
        """Return the best process for a suspect to run alone in, or None. That is the process with
        the fewest late requests, and then with the fewest requests in all."""
        reserved = self._reserved.get(pool)
        untried = [
            worker
            for worker in pool.workers.values()
            if worker.state in IN_ROTATION and worker.slot not in request.placement.excluded
        ]
        if not untried:
            self.without_process.setdefault(pool, []).append(request)
        return min(
            [one for one in untried if _may_become_empty(one, request) and may_take(one, request)],
            key=lambda one: (_count_late(one), len(one.at_work()), one is not reserved),
            default=None,
        )

    def _needed_at(self, worker: Worker) -> float:
        """Return the instant from which other requests need this process, so that it cannot be
        reserved. That is when the first of them has waited a quarter of its time."""
        pool = worker.pool
        if pool.serving == 1 < _count_processes(pool):
            return -inf
        others = self._queue.all_for(worker)
        halves = [(one.arrived_at, one.wait_ends_at(one.arrived_at, inf)) for one in others]
        return min([(arrived_at + half_at) / 2 for arrived_at, half_at in halves], default=inf)

    def _reserve(self, pool: Pool, worker: Worker | None) -> None:
        """Make ``worker`` the pool's reserved process, or with None reserve no process. The process
        that was reserved before takes ordinary requests again."""
        before = self._reserved.pop(pool, None)
        if worker is not None and worker.lanes is not None:
            self._reserved[pool] = worker
            worker.lanes.is_reserved = True
            self._core.pools.update_room(worker)
        if before is not None and before is not worker and before.lanes is not None:
            before.lanes.is_reserved = False
            self._core.pools.update_room(before)
            self._core.pools.must_reschedule = True


def _turn(request: Request) -> tuple[bool, bool, int]:
    """Return the sort key of a suspect: unproven before proven, and otherwise the newest first.

    A suspect that has hung comes after the suspects that have not. Otherwise it would again be
    hanging in the process whenever the next suspect crashes that process. The crash would then
    never be blamed on a single request.
    """
    return request.suspicion.is_proven, request.suspicion.has_hung, -request.id


def _runs_in(request: Request, worker: Worker) -> bool:
    """Return True if the request still runs in this process as a suspect, and has not timed out."""
    lane = request.runs.worker
    is_there = lane is not None and lane._replace(lane=0) == worker.id
    return is_there and request.phase is Phase.RUNNING and request.suspicion.endangers_neighbours


def _may_become_empty(worker: Worker, request: Request) -> bool:
    """Return True if the process can be expected to become empty enough for this suspect: it has no
    stream, and no more late requests than the suspect may share a process with."""
    if worker.lanes is None:
        return True
    late_max = 0 if request.suspicion.is_proven else worker.lanes.limit - 1
    return _count_late(worker) <= late_max and not any(one.is_streaming for one in worker.at_work())


def _count_processes(pool: Pool) -> int:
    """Return how many processes the pool has, including the dead ones that the cluster will
    restart. A lost worker that somebody else runs may never return, and is not counted."""
    return len([one for one in pool.workers.values() if one.is_ours or one.state is not State.DOWN])


def _count_late(worker: Worker) -> int:
    """Return how many lanes of the process hold an attempt that has timed out or was cancelled."""
    return len([lane for lane in worker.at_work() if lane.state is not State.BUSY])
