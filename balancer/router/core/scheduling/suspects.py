"""Hold back the suspects that must run alone in a process with lanes.

A request that may have killed two processes with lanes, or blocked one, waits here until
``own_process.py`` has a process for it alone. It counts towards the limits of the queue meanwhile.

If the only evidence is that two processes died while they ran the request among others, it waits
for one ``try_timeout``, but at most for half of its remaining time. Then it is scheduled like any
retry. The reason is that two kills from outside can make suspects of all requests in those
processes.

Hundreds of suspects may wait at once, so an event looks only at those that have changed.
"""

from collections import defaultdict
from dataclasses import replace
from heapq import heappop, heappush
from math import inf

from balancer.protocol.vocabulary import Reason
from balancer.router.core.core_state import CoreState
from balancer.router.core.pools.pool import Pool, Worker
from balancer.router.core.requests.request_lifecycle import Request
from balancer.router.core.requests.requests import Requests
from balancer.router.core.requests.suspicion import SUSPECT_FROM
from balancer.router.core.scheduling.own_process import OwnProcess
from balancer.router.core.scheduling.scheduler import Scheduler
from balancer.router.core.scheduling.wait_timers import awaited_limits, set_wait_timers
from balancer.router.core.scheduling.worker_choice import AwaitWorker, choose
from balancer.router.core.timer_events import SuspectsDue
from balancer.router.core.timers import Timer


class Suspects:
    """Keeps the suspects that wait for their next attempt, and decides when each may go."""

    def __init__(
        self, core: CoreState, requests: Requests, scheduler: Scheduler, own_process: OwnProcess
    ) -> None:
        self._core = core
        self._requests = requests
        self._scheduler = scheduler
        self._own_process = own_process
        self._waiting: dict[Request, float] = {}
        """Each waiting suspect, with the end of its wait."""
        self._lines: defaultdict[Pool, dict[Request, None]] = defaultdict(dict)
        """The suspects that wait for each pool."""
        self._ends: list[tuple[float, int, int, Request]] = []
        """A heap of the ends of waits. Those that are over are removed when they reach its top."""
        self._changed: dict[Request, None] = {}
        """The suspects that ``serve`` must look at again."""
        self._timer: Timer | None = None
        self.is_active = False
        """True while a suspect waits or has changed, or a process is reserved for suspects. The
        dispatcher must then call ``serve`` after each event."""

    def hold_back_if_suspect(self, request: Request, now: float) -> bool:
        """Take over a request that needs its next attempt, if it may have to run alone, and return
        True. Return False for any other request, which the caller schedules."""
        has_lanes = any(pool.has_lanes for pool in request.placement.pools)
        if not (has_lanes and request.suspicion.endangers_neighbours):
            return False
        if not self._requests.queue.has_room_for(request, self._core):
            self._requests.refuse(request, Reason.QUEUE_FULL, now)
            return True
        self._requests.queue.set_aside(request)
        limits = awaited_limits(self._core, request, choose(request))
        self._waiting[request] = ends_at = request.wait_ends_at(now, limits.try_timeout_s)
        heappush(self._ends, (ends_at, request.id, request.runs.attempts, request))
        request.on_change = self._note_change
        self._note_change(request)
        return True

    def _note_change(self, request: Request) -> None:
        self._changed[request] = None
        self.is_active = True

    def review_all(self) -> None:
        """Have ``serve`` look at each waiting suspect, because it may belong to another pool."""
        self._changed.update(dict.fromkeys(self._waiting))

    def clear_all_but(self, culprit: Request) -> None:
        """Stop suspecting the other requests, because ``culprit`` has been identified as the
        request that crashed or blocked a process.

        The culprit probably also caused the earlier failures of processes that ran several
        requests. A request that is itself known to have killed, hung or blocked a process stays a
        suspect. A cleared request becomes a suspect again if one more process dies while running
        it.
        """
        for request in [*self._waiting, *self._own_process.running]:
            suspicion = request.suspicion
            is_unproven = suspicion.endangers_neighbours and not suspicion.is_proven
            if request is not culprit and is_unproven:
                cleared = replace(suspicion, deaths=1, may_have_blocked=False, has_crashed=False)
                request.suspicion = cleared
                self._note_change(request)

    def serve(self, now: float) -> None:
        """Send suspects to the processes that are free for them, and set the next timer."""
        while self._next_end() <= now:
            self._note_change(heappop(self._ends)[-1])
        changed, self._changed = self._changed, {}
        for request in changed:
            if request in self._waiting:
                self._put_into_line(request, now)
        lines = {pool: line for pool, line in self._lines.items() if line}
        for request in self._own_process.serve(lines, now):
            self._end_wait(request)
            self._core.pools.has_changed = True  # the next of them may find a process, too
        self._core.timers.cancel(self._timer)
        if (due_at := min(self._next_end(), self._own_process.needed_at)) < inf:
            self._timer = self._core.timers.set(due_at, SuspectsDue())
        self.is_active = bool(self._waiting or self._changed) or self._own_process.is_active

    def _put_into_line(self, request: Request, now: float) -> None:
        """Put a suspect into the line of the pool that would get it now, or schedule it if it need
        not run alone there. Without such a pool, it waits for a worker to come back."""
        if request.id not in self._core.open_requests:
            self._end_wait(request)
            return
        self._leave_line(request)
        choice = choose(request)
        pool = choice.pool if isinstance(choice, Worker) else choice
        if isinstance(pool, AwaitWorker):
            set_wait_timers(self._core, request, choice, now)
        elif isinstance(pool, Pool) and pool.has_lanes and self._must_run_alone(request, now):
            set_wait_timers(self._core, request, choice, now)
            self._lines[pool][request] = None
        else:
            self._end_wait(request)
            self._scheduler.schedule(request, now, has_room=True)
            self._core.pools.has_changed = True  # it may wait for a process that is reserved

    def _must_run_alone(self, request: Request, now: float) -> bool:
        known = request.suspicion
        is_likely = known.deaths > SUSPECT_FROM or known.strikes > 0 or known.may_have_blocked
        return known.endangers_neighbours and (now < self._waiting[request] or is_likely)

    def _leave_line(self, request: Request) -> None:
        for line in self._lines.values():
            line.pop(request, None)

    def _end_wait(self, request: Request) -> None:
        self._leave_line(request)
        del self._waiting[request]
        self._requests.queue.end_aside(request)

    def _next_end(self) -> float:
        ends = self._ends
        while ends and self._waiting.get(ends[0][-1]) != ends[0][0]:
            heappop(ends)
        return ends[0][0] if ends else inf
