"""Run suspects alone in workers with lanes, to find the request that kills or blocks them.

When a process dies or is blocked, any of its requests may be the cause, so none gets a strike. A
request that has lost two such processes, or may have blocked one, is a *suspect* and needs a
process of its own. One process of the pool is then reserved. It finishes what it has, and takes the
suspects one at a time. The others go on as usual.

**Other requests come first.** No process is reserved while it is the last in rotation of several,
or once another request has waited a quarter of its time for it. A request that may have blocked a
pool's only process does not run again. Suspects that get no turn miss their deadlines.

A request that is past its timeout may never end, so it is not waited for. Only a suspect that is
known to do harm stays away from its process.

A suspect that kills its process now gets a strike. That explains the earlier deaths, so the other
suspects may share again.

Slow suspects cannot all run alone before their deadlines. Then half of them run together. If that
process dies, the cause is among them, so they are next, and are halved again.

The newest suspect runs first. A process with an open stream is not reserved. The requests that die
with a shared process use no retry budget.
"""

from dataclasses import replace
from itertools import chain
from math import inf

from balancer.core.core_state import CoreState
from balancer.core.events import RequestId, ReservationEnded, Why
from balancer.core.pools.lanes import Lanes
from balancer.core.pools.pool import Member, Pool
from balancer.core.pools.worker_states import IN_ROTATION, State
from balancer.core.requests.request_lifecycle import Request
from balancer.core.requests.requests import Requests
from balancer.core.scheduling.attempts import Attempts
from balancer.core.scheduling.scheduler import Scheduler
from balancer.core.scheduling.worker_choice import choose
from balancer.core.timers import Alarm

SUSPECT_FROM = 2
"""After so many lost processes a request runs alone. After one it does not, or any kill would make
a whole process's requests run one after another."""


class Isolation:
    """Decides which requests run alone, and reserves a process for them."""

    def __init__(
        self, core: CoreState, requests: Requests, scheduler: Scheduler, attempts: Attempts
    ) -> None:
        self._core = core
        self._requests = requests
        self._scheduler = scheduler
        self._attempts = attempts
        self._suspects: dict[RequestId, Request] = {}
        """May have some that have ended."""
        self._reserved: dict[Pool, Member] = {}
        self._alarm: Alarm | None = None
        """Due when other requests need a reserved process."""
        self.is_active = False
        """True if ``serve`` must be called after each event."""

    # --- who is a suspect -------------------------------------------------------------------------

    def record_failure(self, request: Request, lane: Member, why: Why, now: float) -> None:
        """Note whether another request may be the cause of this failure in a lane, and whether the
        request must run alone from now on. Call this before the failure itself is recorded."""
        lanes = lane.process.lanes
        assert lanes is not None
        concerns_all = why is Why.DIED or (why is Why.TIMEOUT and lanes.is_blocked)
        is_shared = concerns_all and len(lanes.running) > 1 and lane is not lanes.blocker
        request.runs.was_shared = is_shared
        if not concerns_all:
            return
        history = request.history
        lost = history.lost_processes
        may_have_blocked = lanes.is_blocked and lanes.blocker in (None, lane)
        if may_have_blocked:
            lost = max(lost + 1, SUSPECT_FROM)  # a second block would outlast most deadlines
        elif why is Why.DIED:
            lost += 1
        has_blocked = history.has_blocked or (may_have_blocked and not is_shared)
        request.history = replace(history, lost_processes=lost, has_blocked=has_blocked)
        is_only_process = _count_processes(lane.pool) + len(lane.pool.spares) == 1
        if may_have_blocked and why is Why.TIMEOUT and is_only_process:
            request.placement.excluded_pools |= {lane.pool.name}
        if not is_shared and request.placement.needs_own_process and not history.strikes:
            self._release_all_but(request)
        if lost > history.lost_processes and lost >= SUSPECT_FROM:
            self._add(request)

    def _add(self, request: Request) -> None:
        request.placement.needs_own_process = True
        self._suspects[request.id] = request
        self.is_active = True

    def _release_all_but(self, culprit: Request) -> None:
        for request in list(self._suspects.values()):
            if request is not culprit and not _is_proven(request):
                self._release(request)

    def _release(self, request: Request) -> None:
        request.placement.needs_own_process = False
        self._suspects.pop(request.id, None)
        self._scheduler.must_reschedule = True

    # --- the reserved process ---------------------------------------------------------------------

    def serve(self, now: float) -> None:
        """Reserve a process in each pool for which suspects wait, and send it the next one when it
        is empty. Give back the processes that no suspect needs."""
        if not self.is_active:
            return
        is_open = self._core.open_requests.__contains__
        self._suspects = {id: one for id, one in self._suspects.items() if is_open(id)}
        for pool in dict.fromkeys([*self._core.pools, *self._reserved]):
            while not self._runs_suspect(pool) and self._serve_next(pool, now):
                pass  # the suspect was refused if its time is over
        needed_at = inf
        for pool, member in list(self._reserved.items()):
            if (at := self._needed_at(member)) <= now:
                self._reserve(pool, None, now)
            else:
                needed_at = min(needed_at, at)
        self._core.timers.cancel(self._alarm)
        if needed_at < inf:
            self._alarm = self._core.timers.set(needed_at, ReservationEnded())
        self.is_active = bool(self._suspects or self._reserved)

    def on_reservation_ended(self, event: ReservationEnded, now: float) -> None:
        self.serve(now)

    def _needed_at(self, member: Member) -> float:
        """Return from when other requests need this process."""
        pool = member.pool
        if pool.serving == 1 < _count_processes(pool):
            return -inf
        queue = self._requests.queue
        ends = [
            one.arrived_at + (one.wait_ends_at(one.arrived_at, inf) - one.arrived_at) / 2
            for one in chain(queue.all_in(pool), queue.all_in(None))
            if one.placement.may_go_to(member)
            and pool in one.placement.pools
            and pool.name not in one.placement.excluded_pools
            and not (one.waits.is_deferred or one.awaits_overdue)
        ]
        return min(ends, default=inf)

    def _runs_suspect(self, pool: Pool) -> bool:
        member = self._reserved.get(pool)
        if member is None or member.lanes is None:
            return False
        lanes = member.lanes.running
        in_time = [one.held for one in lanes if one.state is State.BUSY and not one.is_streaming]
        return any(held is not None and held.requests[0] in self._suspects for held in in_time)

    def _serve_next(self, pool: Pool, now: float) -> bool:
        """Reserve a process for the pool's next suspect. Return True if that has left the queue."""
        queue = self._requests.queue
        waiting = [one for one in self._suspects.values() if one.id in queue]
        spares_last = pool.serving == 1 and pool not in self._reserved and len(queue) > len(waiting)
        waiting.sort(key=_turn)
        for request in waiting:
            if choose(request) is not pool or (spares_last and _is_proven(request)):
                continue
            member = self._emptiest_for(request, pool)
            if member is None:
                continue
            if self._needed_at(member) <= now:
                break
            self._reserve(pool, member, now)
            if member.load > _count_late(member) or request.id not in queue:
                return False
            for one in _group_of(request, waiting, member, now):
                queue.remove(one)
                self._attempts.start(one, member, now)
            return True
        self._reserve(pool, None, now)
        return False

    def _emptiest_for(self, request: Request, pool: Pool) -> Member | None:
        """Return the process with the fewest requests, if possible one without a late request.
        One with a stream may never be empty."""
        reserved = self._reserved.get(pool)
        usable = [
            member
            for member in pool.members.values()
            if member.state in IN_ROTATION
            and member.slot not in request.placement.excluded
            and member.lanes is not None
            and not any(lane.is_streaming for lane in member.lanes.running)
            and _count_late(member) < (1 if _is_proven(request) else member.lanes.limit)
        ]
        return min(
            usable, key=lambda one: (_count_late(one), one.load, one is not reserved), default=None
        )

    def _reserve(self, pool: Pool, member: Member | None, now: float) -> None:
        """Make this the pool's reserved process. The one before it takes any request again."""
        before = self._reserved.pop(pool, None)
        if member is not None:
            self._reserved[pool] = member
            _lanes_of(member).is_reserved = True
            self._core.pools.update_room(member)
        if before is not None and before is not member and before.lanes is not None:
            before.lanes.is_reserved = False
            self._core.pools.update_room(before)
            self._scheduler.must_reschedule = True


def _group_of(first: Request, waiting: list[Request], member: Member, now: float) -> list[Request]:
    """Return the suspects that run next: the first alone, or half of them if they would need more
    than a third of their time one by one. A wrong estimate costs only time or a process."""
    pool = member.pool
    alike = [
        one
        for one in waiting
        if not _is_proven(one) and member.slot not in one.placement.excluded and choose(one) is pool
    ]
    if first not in alike or len(alike) * pool.service.mean_s <= (first.deadline - now) / 3:
        return [first]
    lost = first.history.lost_processes
    alike = [one for one in alike if one.history.lost_processes == lost]
    return alike[: min(max(1, len(alike) // 2), _lanes_of(member).limit - member.load)]


def _is_proven(request: Request) -> bool:
    """Return True if the request is known to have killed or blocked a worker."""
    return request.history.strikes > 0 or request.history.has_blocked


def _count_processes(pool: Pool) -> int:
    """Return how many processes the pool has or gets back. A lost endpoint may never return."""
    return len([one for one in pool.members.values() if one.is_ours or one.state is not State.DOWN])


def _count_late(member: Member) -> int:
    """Return how many lanes of the process hold an attempt that has timed out or was cancelled."""
    return len([lane for lane in member.at_work() if lane.state is not State.BUSY])


def _turn(request: Request) -> tuple[bool, bool, int, int]:
    """Sort those first that have lost most processes, and of these the newest: most that crash a
    process do so at once. One that has timed out comes later, or it would be there again whenever
    the next one crashes."""
    history = request.history
    return _is_proven(request), history.has_hung, -history.lost_processes, -request.id


def _lanes_of(member: Member) -> Lanes[Member]:
    assert member.lanes is not None
    return member.lanes
