"""Hold back the requests that may kill or hang workers, so that they cannot take down a whole pool.

The rule:

1. A request is a *suspect* once it has hung or blocked a worker, or two workers have died while
   running it.
2. A suspect lets other requests go first for a while: for the ``try_timeout`` of the pool that
   would get it next, but at most for half of its remaining time. During this wait it gets only an
   idle worker, and all suspects together get at most a quarter of the pool, but at least one
   worker. In the first tenth of the wait, a suspect does not get the last idle worker of a busy
   pool.
3. While a worker that has timed out still runs the suspect, the limit of a quarter of the pool
   applies to the suspect's second run even after the wait.
4. A worker with *lanes* runs several requests in one process. There, a suspect that may kill or
   block the process runs alone. If the only evidence is that two processes died while they ran the
   suspect among other requests, it must run alone only during the wait. The reason is that two
   kills from outside can make suspects of all requests in those processes.

The reasons for the parts of rule 2:

- Without the limit of a quarter, a few bad requests would take one worker after another, and good
  requests would fail.
- The last idle worker of a busy pool may be free only for the moment between two requests, so at
  first it is kept for other requests. It is not kept for long, or a good request whose worker has
  frozen would wait although a worker is idle.
- If the wait never ended, good requests that have hung at the same time would run one after
  another, and miss their deadlines.

A suspect waits here, but counts towards the limits of the queue. When its turn comes, it is
scheduled like any retry. ``requests/suspicion.py`` records the evidence for rule 1, and
``own_process.py`` carries out rule 4.
"""

from collections import Counter
from dataclasses import replace
from math import inf
from typing import NamedTuple

from balancer.core.core_state import CoreState
from balancer.core.events import Reason, SuspectsDue
from balancer.core.pools.pool import Pool, Worker
from balancer.core.requests.request_lifecycle import Phase, Request
from balancer.core.requests.requests import Requests
from balancer.core.requests.suspicion import SUSPECT_FROM
from balancer.core.scheduling.own_process import OwnProcess
from balancer.core.scheduling.scheduler import Scheduler
from balancer.core.scheduling.wait_timers import awaited_limits, set_wait_timers
from balancer.core.scheduling.worker_choice import AwaitWorker, GiveUp, choose
from balancer.core.timers import Timer

SHARE = 4
"""Suspects together may occupy 1/SHARE of a pool's workers or lanes, but at least one."""


class _Wait(NamedTuple):
    """The instants until which a suspect lets other requests go first."""

    leaves_last_idle_until: float
    ends_at: float


class Suspects:
    """Keeps the suspects that wait for their next attempt, and decides when each may go."""

    def __init__(
        self, core: CoreState, requests: Requests, scheduler: Scheduler, own_process: OwnProcess
    ) -> None:
        self._core = core
        self._requests = requests
        self._scheduler = scheduler
        self._own_process = own_process
        self._waiting: dict[Request, _Wait] = {}
        self._admitted: dict[Request, Pool] = {}
        """The suspects that were handed to the scheduler, each with its pool, while they wait in
        the queue or run without having timed out. They are kept in order to count how much of a
        pool suspects occupy."""
        self._timer: Timer | None = None
        self.is_active = False
        """True while a suspect waits or a process is reserved for suspects. The dispatcher must
        then call ``serve`` after each event."""

    def hold_back_if_suspect(self, request: Request, now: float) -> bool:
        """Take over a request that needs its next attempt, if it is a suspect, and return True.

        The suspect then waits here for its turn, or is refused because the queue is full. Return
        False for any other request, which the caller schedules.
        """
        self._admitted.pop(request, None)
        if not request.suspicion.is_suspect:
            return False
        if self._requests.queue.has_room_for(request, self._core):
            self._requests.queue.set_aside(request)
            limits = awaited_limits(self._core, request, choose(request))
            ends_at = request.wait_ends_at(now, limits.try_timeout_s)
            self._waiting[request] = _Wait(now + (ends_at - now) / 10, ends_at)
            self.is_active = True
        else:
            self._requests.refuse(request, Reason.QUEUE_FULL, now)
        return True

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
                request.suspicion = replace(suspicion, deaths=1, may_have_blocked=False)

    def serve(self, now: float) -> None:
        """Schedule the suspects whose turn has come, and set the timer for the next end of a
        wait."""
        is_open = self._core.open_requests.__contains__
        self._waiting = {one: wait for one, wait in self._waiting.items() if is_open(one.id)}
        alone: dict[Pool, list[Request]] = {}
        sharing: dict[Request, Pool] = {}
        for request in sorted(self._waiting, key=lambda one: one.arrival.priority):
            if not request.suspicion.is_suspect:  # ``clear_all_but`` has cleared it
                self._let_go(request, now)
            elif (pool := self._pool_for(request, now)) is None:
                continue
            elif pool.has_lanes and _needs_own_process(request, self._waiting[request], now):
                alone.setdefault(pool, []).append(request)
            else:
                sharing[request] = pool
        # The suspects that must run alone are served first. Otherwise a suspect that only hangs
        # would take each process that has just become empty for them.
        for request in self._own_process.serve(alone, now):
            self._end_wait(request)
        self._admit(sharing, now)
        self._set_timer(now)
        self.is_active = bool(self._waiting) or self._own_process.is_active

    def _admit(self, suspects: dict[Request, Pool], now: float) -> None:
        """Schedule each of these suspects if its pool has room for it under rules 2 and 3."""
        self._admitted = {one: at for one, at in self._admitted.items() if self._is_under_way(one)}
        taken = Counter(at for one, at in self._admitted.items() if self._takes_share(one, at))
        for request, pool in suspects.items():
            if _has_turn(request, pool, taken[pool], self._waiting[request], now):
                self._let_go(request, now)
                self._admitted[request] = pool
                taken[pool] += self._takes_share(request, pool)

    def _is_under_way(self, request: Request) -> bool:
        """Return True until the suspect's attempt has ended or timed out."""
        return request.phase is Phase.RUNNING or request.id in self._requests.queue

    def _takes_share(self, request: Request, pool: Pool) -> bool:
        """Return True if the suspect counts towards the quarter of the pool that suspects may
        occupy.

        A queued suspect does not count while the pool has an idle worker. It cannot use that
        worker, and must not keep another suspect from using it.
        """
        return request.phase is Phase.RUNNING or (self._is_under_way(request) and not pool.idle)

    def _pool_for(self, request: Request, now: float) -> Pool | None:
        """Return the pool that would get the suspect now. Return None if there is no such pool.
        Like any other request, the suspect then waits for a worker to come back, or is ended."""
        choice = choose(request)
        if isinstance(choice, GiveUp):
            self._let_go(request, now)
            return None
        set_wait_timers(self._core, request, choice, now)
        if isinstance(choice, AwaitWorker):
            return None
        return choice.pool if isinstance(choice, Worker) else choice

    def _let_go(self, request: Request, now: float) -> None:
        self._end_wait(request)
        self._scheduler.schedule(request, now, has_room=True)

    def _end_wait(self, request: Request) -> None:
        del self._waiting[request]
        self._requests.queue.end_aside(request)

    def _set_timer(self, now: float) -> None:
        ends = [until for wait in self._waiting.values() for until in wait if until > now]
        due_at = min([*ends, self._own_process.needed_at])
        self._core.timers.cancel(self._timer)
        if due_at < inf:
            self._timer = self._core.timers.set(due_at, SuspectsDue())


def _needs_own_process(request: Request, wait: _Wait, now: float) -> bool:
    """Return True if the suspect must run alone in a process with lanes, by rule 4."""
    suspicion = request.suspicion
    is_likely = suspicion.deaths > SUSPECT_FROM or suspicion.strikes or suspicion.may_have_blocked
    return suspicion.endangers_neighbours and (now < wait.ends_at or bool(is_likely))


def _has_turn(request: Request, pool: Pool, taken: int, wait: _Wait, now: float) -> bool:
    """Return True if the suspect may be scheduled now, in a pool in which other suspects already
    occupy ``taken`` workers or lanes."""
    has_share = taken < max(1, len(pool.workers) * pool.concurrency // SHARE)
    if now >= wait.ends_at:
        return has_share or not request.runs.overdue
    kept = 1 if now < wait.leaves_last_idle_until else 0
    return has_share and (len(pool.idle) > kept or len(pool.idle) == pool.serving)
