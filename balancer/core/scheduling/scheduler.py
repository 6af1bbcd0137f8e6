"""Schedule requests: send each to a worker, queue it or refuse it.

Requests that were read in the same loop turn are scheduled as a group, so that they can share a
batch. Otherwise the first one would be sent alone and the others would wait.
"""

from collections.abc import Iterable, Iterator, Sequence
from itertools import groupby
from operator import attrgetter

from balancer.core.events import (
    Batching,
    BatchWaitEnded,
    GraceEnded,
    QueueTimedOut,
    Reason,
    RequestArrived,
    RequestsArrived,
    StickyWaitEnded,
)
from balancer.core.limits import Limits
from balancer.core.outcomes.spoilt_workers import SpoiltWorkers
from balancer.core.pools.policies import by_preference
from balancer.core.pools.pool import Member, Pool
from balancer.core.pools.session_affinity import Affinity, await_preferred
from balancer.core.pools.worker_states import State
from balancer.core.requests.request_lifecycle import Request
from balancer.core.requests.requests import Requests
from balancer.core.requests.suspect_requests import first_for_last_worker
from balancer.core.scheduling.attempts import Attempts
from balancer.core.scheduling.batches import (
    batch_wait_deadline,
    may_share,
    rest_of_batch,
    should_wait_for_batch,
)
from balancer.core.scheduling.overflow import idle_elsewhere
from balancer.core.scheduling.overload import end_backlog_if_idle, gives_way, is_too_far_back, shed
from balancer.core.scheduling.worker_choice import Choice, GiveUp, choose, has_unasked_pool

# Used for every request. Until Python 3.12 an enum member's look-up costs ten times a name's.
_IDLE = State.IDLE


class Scheduler:
    """Decide where each request goes, when it arrives and whenever a worker may be free for it."""

    def __init__(self, requests: Requests, attempts: Attempts, spoilt: SpoiltWorkers) -> None:
        self.limits = requests.limits
        self._pools = requests.pools
        self._requests = requests
        self._queue = requests.queue
        self._suspects = requests.suspects
        self._alarms = WaitAlarms(requests)
        self._attempts = attempts
        self._spoilt = spoilt
        self.must_reschedule = False
        """True if waiting requests may belong elsewhere. This is checked after all due timers."""

    def reconfigure(self, limits: Limits, now: float) -> None:
        """Use these limits from now on. Open requests keep their timers."""
        self.limits = limits
        self._requests.reconfigure(limits)
        self.reschedule_all(now)

    def accept(self, event: RequestArrived, now: float) -> None:
        """Accept and schedule a new request, or refuse it."""
        request = self._requests.admit(event, now)
        if request is not None:
            self.schedule(request, now, is_joining=True)

    def accept_all(self, event: RequestsArrived, now: float) -> None:
        """Accept and schedule requests that arrived together.

        Unless some of them can share a batch, the result is the same as for one after the other.
        """
        admit, requests = self._requests.admit, list[Request]()
        may_differ = not self._requests.routes.are_all_equal
        for arrived in event.arrivals:
            request = admit(arrived, now)
            if request is not None:
                requests.append(request)
                if request.affinity is not None:
                    may_differ = True
        if not may_differ:
            self._schedule_new(requests, now)
            return
        for _, group in groupby(requests, attrgetter("pools", "affinity")):
            self._schedule_new(list(group), now)

    def _schedule_new(self, left: list[Request], now: float) -> None:
        """Schedule a group of new requests that the same pools serve."""
        while left:
            choice = choose(left[0], left[0].pools)  # the same for all new requests
            pool = self._shared_queue_for(left, choice)
            joining = self._queue.first_with_room(left, self.limits) if pool is not None else []
            if pool is None or not joining:
                self.apply_choice(choice, left.pop(0), now, is_joining=True)
                continue
            self.enqueue(pool, joining, now)
            if pool is not choice:
                self.serve_all(pool, now)
            left = left[len(joining) :]

    def _shared_queue_for(self, requests: list[Request], choice: Choice) -> Pool | None:
        """Return the pool in whose queue these new requests can all wait, or None if the first
        request must be scheduled separately."""
        if isinstance(choice, Pool):
            return choice if choice.backlog is None else None
        if isinstance(choice, Member) and choice.state is _IDLE:
            return choice.pool if may_share(requests, choice.pool, self.limits) else None
        return None

    def reschedule_all(self, now: float) -> None:
        """Schedule all waiting requests again, because a worker has come or gone."""
        self.must_reschedule = False
        self._suspects.clear_troubles()
        requests = dict.fromkeys(self._queue.take_all())
        while requests:
            request = next(iter(requests))
            choice = choose(request, request.pools)
            if request.killed_at and isinstance(choice, Member) and choice.pool.serving == 1:
                rivals = list(_going_to(choice, requests))
                request = first_for_last_worker(rivals, choice.pool, now) or request
                choice = choose(request, request.pools)
            del requests[request]
            if isinstance(choice, Member) and gives_way(
                request, choice.pool, _going_to(choice, requests), now
            ):
                shed(request, self._requests, now)
                continue
            self.apply_choice(choice, request, now, is_joining=False)
            if isinstance(choice, Member) and request.worker is not None:
                self._queue.pass_turn(choice.pool)
            if self._spoilt.has_readmitted:  # the requests that were just queued have their turn
                self._spoilt.has_readmitted = False
                requests = dict.fromkeys([*self._queue.take_all(), *requests])
        for pool in self._pools:
            end_backlog_if_idle(pool, self._requests)

    def serve(self, member: Member, now: float, *, skip_deferred: bool = False) -> None:
        """Send waiting requests to this idle worker. A request without enough time left is refused
        and the next one is taken.

        Unless ``skip_deferred`` is set, also check the queue behind deferred suspects, because the
        end of an attempt may allow them to run.
        """
        limits, queue, pool = self.limits, self._queue, member.pool
        while queue.places and member.state is _IDLE:
            if limits.batch_wait_s:
                request = self._first_ready_to_batch(member, now)
            else:
                request = queue.first_for(member)
                if request is not None and request.killed_at and member.pool.serving == 1:
                    waiting = queue.all_for(member)
                    request = first_for_last_worker(waiting, member.pool, now) or request
            if request is None or request.is_deferred:
                break
            if pool.backlog is not None and gives_way(request, pool, queue.all_for(member), now):
                shed(request, self._requests, now)
                continue
            others = None
            if limits.batch_max > 1:
                others = rest_of_batch(request, member, queue, limits, now)
            if others:
                requests = [request, *others]
                queue.take_batch(requests, member.pool)
                self._attempts.start_batch(requests, member, now)
            else:
                queue.take(request, member.pool)
                self._attempts.start(request, member, now)
        if self._suspects.waiting and not skip_deferred:
            self._serve_behind_deferred(pool, now)
        if pool.backlog is not None and member.state is _IDLE:
            end_backlog_if_idle(pool, self._requests)

    def serve_all(self, pool: Pool, now: float) -> None:
        """Send waiting requests to the idle workers of the pool, as long as there are both."""
        while pool.idle and self._queue.count_in(pool):
            member = next(iter(by_preference(pool)))
            self.serve(member, now)
            if member.state is _IDLE:
                break  # what waits is for none of the idle workers

    def _serve_behind_deferred(self, pool: Pool, now: float) -> None:
        """Give idle workers the requests queued behind those held back as a risk to workers.

        An idle worker that a deferred suspect may not have yet is for the requests behind it. No
        request changes its pool by that.
        """
        if not pool.idle:
            return
        self._suspects.clear_troubles()
        for request in list(self._queue.all_in(pool)):
            if self._spoilt.has_readmitted:
                return  # all requests are about to be scheduled again, in their order
            if request.id in self._queue and self._may_run_now(request, pool, now):
                if self.limits.batch_wait_s:
                    self.reschedule_all(now)  # alone, it would lose its place
                    return
                self._queue.take(request, pool)
                self.schedule(request, now)
                if not pool.idle:
                    return

    def _may_run_now(self, request: Request, pool: Pool, now: float) -> bool:
        """Return True if a worker is idle for the request, and the request is not held back because
        it may kill or hang workers."""
        is_wanted = isinstance(choose(request, request.pools), Member)
        return is_wanted and not self._suspects.should_defer(request, pool, now)

    def batch_wait_ended(self, pool_name: str, now: float) -> None:
        """Serve the requests of this pool that have waited long enough to share a batch."""
        for pool in self._pools:
            if pool.name == pool_name:
                for member in reversed(list(pool.idle.values())):
                    self.serve(member, now, skip_deferred=True)

    def _first_ready_to_batch(self, member: Member, now: float) -> Request | None:
        """Return the first request that this worker could take, once the wait for a batch to fill
        is over. Skip requests that are held back because they may kill or hang workers."""
        first: Request | None = None
        for request in self._queue.all_for(member):
            if request.is_deferred:
                continue
            first = first or request
            if not should_wait_for_batch(request, member, self._queue, self.limits, now):
                return request if request.must_run_alone else first
            self._alarms.set_batch_wait(request, member.pool)
        return None

    def schedule(self, request: Request, now: float, *, is_joining: bool = False) -> None:
        """Send the request to a worker, queue it or end it. It must not be queued yet."""
        choice = choose(request, request.pools)
        self.apply_choice(choice, request, now, is_joining=is_joining)

    def apply_choice(
        self, choice: Choice, request: Request, now: float, *, is_joining: bool
    ) -> None:
        """Carry out the decision for a request: send it to a worker, queue it or end it."""
        if isinstance(choice, Member):
            if request.is_deferred or self.limits.batch_wait_s:
                self._wait_or_forward(request, choice, now, is_joining=is_joining)
            else:
                self._attempts.start(request, choice, now)
        elif isinstance(choice, GiveUp):
            self._requests.give_up(request, now)
        elif (
            is_joining
            and not request.overdue
            and not self._queue.has_room_for(request, self.limits, self._pools)
        ):
            self._move_or_refuse(choice, request, now)
        elif isinstance(choice, Pool):
            if is_joining and is_too_far_back(request, choice, self._queue, now):
                shed(request, self._requests, now)
            else:
                self.enqueue(choice, (request,), now)
        else:
            self._queue.add(request, None)
            is_patient = choice.is_starting and self.limits.revive_grace_s is None
            is_alive = choice.is_alive or is_patient
            if request.done is not None and not request.overdue:
                is_alive = is_alive and has_unasked_pool(request, request.pools)
            self._alarms.set(request, now, is_alive=is_alive)

    def _move_or_refuse(self, choice: Choice, request: Request, now: float) -> None:
        """Refuse a request because the queue is full, unless a worker that is not its first choice
        can take it at once: one of a fallback pool, or one that its session key does not prefer."""
        affinity = request.affinity
        member = idle_elsewhere(request, choice) if isinstance(choice, Pool) else None
        if member is not None:
            self._attempts.start(request, member, now)
        elif affinity is None or not affinity.may_wait or self.limits.sticky_wait_s is None:
            self._requests.refuse(request, Reason.QUEUE_FULL, now)
        else:
            affinity.reset(may_wait=False)
            self.schedule(request, now, is_joining=True)

    def _wait_or_forward(
        self, request: Request, member: Member, now: float, *, is_joining: bool
    ) -> None:
        """Send a request to this idle worker, or queue it if it should wait for a batch to fill or
        is held back because it may kill or hang workers."""
        if is_joining and not self._queue.has_room_for(request, self.limits, self._pools):
            self._attempts.start(request, member, now)
        elif self._suspects.should_defer(request, member.pool, now):
            self.enqueue(member.pool, (request,), now)
        elif self._may_wait_for_batch(request, member):
            self.enqueue(member.pool, (request,), now)
            self._alarms.set_batch_wait(request, member.pool)
            self.serve(member, now, skip_deferred=True)
        else:
            self._attempts.start(request, member, now)

    def _may_wait_for_batch(self, request: Request, member: Member) -> bool:
        """Return True if the request should wait for a batch although a worker is idle."""
        is_worth_it = self.limits.batch_wait_s > 0 and self.limits.batch_max > 1
        is_whole = member.batching is Batching.WHOLE and member.state is State.IDLE
        return is_worth_it and is_whole and not request.must_run_alone

    def end_deferral(self, request: Request, now: float) -> None:
        """Schedule a request that was held back as a risk to workers, now that its wait ends."""
        self._suspects.on_deferral_ended(request, now)
        if request.id in self._queue:
            self._queue.remove(request)
            self.schedule(request, now)

    def end_sticky_wait(self, request: Request, now: float) -> None:
        """Let any worker take a request that has waited too long for its session's worker."""
        assert request.affinity is not None
        request.affinity.reset(may_wait=False)
        choice = choose(request, request.pools)
        if not isinstance(choice, Member):
            return  # it keeps its place in the queue
        if request.is_deferred or self.limits.batch_wait_s:
            self.must_reschedule = True  # alone, it would lose its place
        else:
            self._queue.remove(request)
            self._attempts.start(request, choice, now)

    def enqueue(self, pool: Pool, requests: Sequence[Request], now: float) -> None:
        """Queue the requests for a pool whose workers are busy, and set their timers."""
        self._queue.add_all(requests, pool)
        if pool.ejected:
            self._spoilt.shorten_pauses(pool, requests, now)
        has_timeout = self.limits.queue_timeout_s is not None
        if len(requests) > 1 and not has_timeout:
            return  # only new requests without keys come together, and they need no other timer
        for request in requests:
            if request.affinity is not None:
                await_preferred(request.affinity, pool)
                self._alarms.set(request, now, is_alive=True)
            elif has_timeout or request.grace_alarm is not None:
                self._alarms.set(request, now, is_alive=True)


def _going_to(member: Member, requests: Iterable[Request]) -> Iterator[Request]:
    return (request for request in requests if choose(request, request.pools) is member)


class WaitAlarms:
    """Set the timers of waiting requests. They are cancelled when an attempt begins."""

    def __init__(self, requests: Requests) -> None:
        self._requests = requests
        self._deadlines = requests.deadlines

    def set(self, request: Request, now: float, *, is_alive: bool) -> None:
        """Set the timers that limit a queued request's waits: for any worker, for the worker of its
        session key and, unless one ``is_alive``, for a dead worker to come back."""
        limits = self._requests.limits
        if is_alive:
            if request.grace_alarm is not None:
                self._deadlines.cancel(request.grace_alarm)
                request.grace_alarm = None
        elif request.grace_alarm is None:
            request.grace_alarm = self._deadlines.set(now + limits.grace_s, GraceEnded(request.id))
        timeout_s = limits.queue_timeout_s
        if timeout_s is not None and not request.attempts and request.queue_alarm is None:
            request.queue_alarm = self._deadlines.set(now + timeout_s, QueueTimedOut(request.id))
        if request.affinity is not None and limits.sticky_wait_s is not None:
            self._set_sticky_wait(request, request.affinity, now, limits.sticky_wait_s)

    def _set_sticky_wait(
        self, request: Request, affinity: Affinity, now: float, wait_s: float
    ) -> None:
        if affinity.may_wait and affinity.alarm is None:
            # The time in which it may wait for other requests of a batch does not count.
            ends_at = request.wait_ends_at(now, wait_s + self._requests.limits.batch_wait_s)
            affinity.alarm = self._deadlines.set(ends_at, StickyWaitEnded(request.id))

    def set_batch_wait(self, request: Request, pool: Pool) -> None:
        """Check the queue again when the request has waited long enough to share a batch."""
        ends_at = batch_wait_deadline(request, self._requests.limits)
        if (
            pool.batch_wait_alarm is None
            or not pool.batch_wait_alarm.is_set
            or ends_at < pool.batch_wait_alarm.when
        ):
            self._deadlines.cancel(pool.batch_wait_alarm)
            pool.batch_wait_alarm = self._deadlines.set(ends_at, BatchWaitEnded(pool.name))
