"""Run suspects alone in workers with lanes, to find the request that kills or blocks them.

One process of the pool is *reserved*. It finishes what it has, and takes the suspects one at a
time. The newest goes first, because most requests that crash a process do so at once.

Other requests come first, so suspects may miss their deadlines:

- No process is reserved while it is the last in rotation of several.
- A process is given back once another request has waited a quarter of its time for it.
- A request that may have blocked a pool's only process does not run there again.

A stream or a late request may never end. So a process with a stream is not reserved, and a late
request is not waited for. Only a proven suspect stays away from a late request's process.
"""

from collections.abc import Mapping
from math import inf

from balancer.core.core_state import CoreState
from balancer.core.pools.pool import Pool, Worker
from balancer.core.pools.worker_states import IN_ROTATION, State
from balancer.core.requests.queue import Queue
from balancer.core.requests.request_lifecycle import Phase, Request
from balancer.core.scheduling.attempts import Attempts


class OwnProcess:
    """Reserves a process in each pool whose suspects need one, and sends them to it."""

    def __init__(self, core: CoreState, queue: Queue, attempts: Attempts) -> None:
        self._core = core
        self._queue = queue
        self._attempts = attempts
        self._reserved: dict[Pool, Worker] = {}
        self.running: dict[Request, Worker] = {}
        """The suspects that run alone within their time, and their processes."""
        self.without_process: dict[Pool, list[Request]] = {}
        """The suspects for which no untried worker is in rotation. A range starts one."""
        self.needed_at = inf
        """When other requests need a reserved process."""

    @property
    def is_active(self) -> bool:
        return bool(self._reserved or self.without_process)

    def serve(self, waiting: Mapping[Pool, list[Request]], now: float) -> list[Request]:
        """Send suspects to the processes that are empty for them, and return these suspects. Give
        back the processes that no suspect needs, or that other requests need."""
        self.running = {one: at for one, at in self.running.items() if _runs_in(one, at)}
        self.without_process = {}
        self.needed_at = inf
        sent: list[Request] = []
        for pool in dict.fromkeys([*waiting, *self._reserved]):
            worker = self._reserved.get(pool)
            suspects = sorted(waiting.get(pool, []), key=_turn)
            if worker not in self.running.values():
                worker = self._serve_next(pool, suspects, sent, now)
            needed_at = -inf if worker is None else self._needed_at(worker)
            self._reserve(pool, worker if now < needed_at else None)
            self.needed_at = min(self.needed_at, needed_at if now < needed_at else inf)
        return sent

    def _serve_next(
        self, pool: Pool, suspects: list[Request], sent: list[Request], now: float
    ) -> Worker | None:
        """Return the process for the first suspect that has one. If it is empty, send it there."""
        for request in suspects:
            if (
                request.suspicion.may_have_blocked
                and _count_processes(pool) + len(pool.spares) == 1
            ):
                self._leave_pool(request, pool)
                continue
            worker = self._emptiest_for(request, pool)
            if worker is None:
                continue
            if now >= self._needed_at(worker) or len(worker.at_work()) > _count_late(worker):
                return worker
            self._attempts.start(request, worker, now)
            sent.append(request)
            if request.phase is Phase.RUNNING:  # else too little of its time was left
                self.running[request] = worker
                return worker
        return None

    def _leave_pool(self, request: Request, pool: Pool) -> None:
        """Let a request go to the next pool or end, once its first run cannot answer any more."""
        if not request.runs.overdue:
            request.placement.excluded_pools |= {pool.name}
            self._core.pools.must_reschedule = True

    def _emptiest_for(self, request: Request, pool: Pool) -> Worker | None:
        """Return the process with the fewest requests, if possible one without a late request."""
        reserved = self._reserved.get(pool)
        untried = [
            worker
            for worker in pool.workers.values()
            if worker.state in IN_ROTATION and worker.slot not in request.placement.excluded
        ]
        if not untried:
            self.without_process.setdefault(pool, []).append(request)
        return min(
            [worker for worker in untried if _may_become_empty(worker, request)],
            key=lambda one: (_count_late(one), len(one.at_work()), one is not reserved),
            default=None,
        )

    def _needed_at(self, worker: Worker) -> float:
        """Return from when other requests need this process."""
        pool = worker.pool
        if pool.serving == 1 < _count_processes(pool):
            return -inf
        others = self._queue.all_for(worker)
        halves = [(one.arrived_at, one.wait_ends_at(one.arrived_at, inf)) for one in others]
        return min([(arrived_at + half_at) / 2 for arrived_at, half_at in halves], default=inf)

    def _reserve(self, pool: Pool, worker: Worker | None) -> None:
        """Make this the pool's reserved process. The one before it takes any request again."""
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
    """Sort suspects. One that has hung comes later: otherwise it would be in the process again
    whenever the next one crashes that, and the crash would never count as a strike."""
    return request.suspicion.is_proven, request.suspicion.has_hung, -request.id


def _runs_in(request: Request, worker: Worker) -> bool:
    lane = request.runs.worker
    is_there = lane is not None and lane._replace(lane=0) == worker.id
    return is_there and request.phase is Phase.RUNNING and request.suspicion.endangers_neighbours


def _may_become_empty(worker: Worker, request: Request) -> bool:
    if worker.lanes is None:
        return True
    late_max = 0 if request.suspicion.is_proven else worker.lanes.limit - 1
    return _count_late(worker) <= late_max and not any(one.is_streaming for one in worker.at_work())


def _count_processes(pool: Pool) -> int:
    """Return how many processes the pool has or gets back. A lost endpoint may never return."""
    return len([one for one in pool.workers.values() if one.is_ours or one.state is not State.DOWN])


def _count_late(worker: Worker) -> int:
    """Return how many lanes of the process hold an attempt that has timed out or was cancelled."""
    return len([lane for lane in worker.at_work() if lane.state is not State.BUSY])
