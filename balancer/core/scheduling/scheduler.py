"""Match requests with workers. There are three occasions for that:

1. ``schedule``: a request needs a worker, because it is new or its attempt has failed. ``choose``
   names an idle worker, a pool to wait for, or nobody. The request is then sent
   (``attempts.start``), queued (``enqueue``) or ended with a 503 (``give_up``).
2. ``serve``: a worker has become idle. It is sent the first request of its pool's queue that it may
   take (``queue.first_for``, then ``attempts.start``).
3. ``reschedule_all``: a worker has come or gone, so a waiting request may belong elsewhere. The
   queue is emptied, and each of its requests is scheduled again.

So a request waits only if no idle worker may take it. The other branches belong to additions,
each with its rules in a file of its own. Session keys, overflow and ejection take a line or two.
Three take more, and have their helpers at the end of this file:

- **Batches** (``batches.py``). An idle worker takes several requests at once. With ``batch_wait_s``
  a request waits for its batch to fill. ``arrivals.py`` queues requests that arrive together, and
  then calls ``serve_all``.
- **Overload** (``overload.py``). A request is refused if the queue is full. It is *shed* if it
  would wait too long for its answer to be of use.
- **Suspects** (``requests/suspect_requests.py``). A request that has killed or hung workers is
  *deferred*: it lets others go first, and leaves the last worker of a pool to them.
"""

from collections.abc import Iterable, Iterator, Sequence

from balancer.core.core_state import CoreState
from balancer.core.events import Reason
from balancer.core.outcomes.spoilt_workers import SpoiltWorkers
from balancer.core.pools.policies import by_preference
from balancer.core.pools.pool import Member, Pool
from balancer.core.pools.session_affinity import await_preferred
from balancer.core.pools.worker_states import State
from balancer.core.requests.request_lifecycle import Request
from balancer.core.requests.requests import Requests
from balancer.core.requests.suspect_requests import first_for_last_worker, may_kill_last_worker
from balancer.core.scheduling.attempts import Attempts
from balancer.core.scheduling.batches import (
    may_wait_for_batch,
    rest_of_batch,
    should_wait_for_batch,
)
from balancer.core.scheduling.overflow import idle_elsewhere
from balancer.core.scheduling.overload import (
    end_backlog_if_idle,
    has_waited_too_long,
    is_too_far_back,
    shed,
)
from balancer.core.scheduling.wait_timers import set_batch_timer, set_wait_timers, waits_to_deadline
from balancer.core.scheduling.worker_choice import Choice, GiveUp, choose

# Used for every request. Until Python 3.12 an enum member's look-up costs ten times a name's.
_IDLE = State.IDLE


class Scheduler:
    """Sends requests to workers, or queues them. A ``Member`` is the record of one worker."""

    def __init__(
        self, core: CoreState, requests: Requests, attempts: Attempts, spoilt: SpoiltWorkers
    ) -> None:
        self._core = core
        self._requests = requests
        self._attempts = attempts
        self._spoilt = spoilt
        self.must_reschedule = False
        """Set to have ``reschedule_all`` called once, after all timers that are due."""

    # --- 1. a request needs a worker --------------------------------------------------------------

    def schedule(self, request: Request, now: float, *, is_new_to_queue: bool = False) -> None:
        """Send a request that is not in the queue to a worker, queue it or end it.

        One that ``is_new_to_queue`` can be refused for lack of room. Any other was taken from the
        queue a moment ago, and may return to it.
        """
        self.apply_choice(choose(request), request, now, is_new_to_queue=is_new_to_queue)

    def apply_choice(
        self, choice: Choice, request: Request, now: float, *, is_new_to_queue: bool
    ) -> None:
        """Do the same as ``schedule``, for a caller that has called ``choose`` already."""
        queue = self._requests.queue
        if isinstance(choice, Member):  # an idle worker
            self._send_or_hold(request, choice, now, is_new_to_queue)
        elif isinstance(choice, GiveUp):  # no worker is left to ask
            self._requests.give_up(request, now)
        elif is_new_to_queue and not request.runs.overdue and not self._has_room_for(request):
            self._divert_or_refuse(choice, request, now)
        elif isinstance(choice, Pool):  # its workers are busy
            if is_new_to_queue and is_too_far_back(request, choice, queue, now):
                shed(request, self._requests, now)
            else:
                self.enqueue(choice, (request,), now)
        else:  # no worker is available, but one may come back
            queue.add(request, None)
            is_patient = waits_to_deadline(request, choice, self._core.limits)
            set_wait_timers(self._core, request, now, is_patient=is_patient)

    def enqueue(self, pool: Pool, requests: Sequence[Request], now: float) -> None:
        """Queue the requests for a pool, and set their timers."""
        self._requests.queue.add_all(requests, pool)
        if pool.ejected:
            self._spoilt.shorten_pauses(pool, requests, now)
        if len(requests) > 1 and self._core.limits.queue_timeout_s is None:
            return  # only new requests without keys come together, and they need no other timer
        for request in requests:
            if request.placement.affinity is not None:
                await_preferred(request.placement.affinity, pool)
            set_wait_timers(self._core, request, now, is_patient=True)

    # --- 2. a worker needs a request --------------------------------------------------------------

    def serve(self, member: Member, now: float, *, skip_deferred: bool = False) -> None:
        """Send waiting requests to this idle worker. If one is refused instead, take the next.

        The end of the worker's attempt may be what a deferred request waits for, so these are then
        scheduled, too. Scheduling may serve a worker again; it sets ``skip_deferred``, which ends
        the recursion.
        """
        queue = self._requests.queue
        pool = member.pool
        while queue.places and member.state is _IDLE:
            request = self._next_for(member, now)
            if request is None or request.waits.is_deferred:
                break
            if pool.backlog and has_waited_too_long(request, pool, queue.all_for(member), now):
                shed(request, self._requests, now)
            elif others := rest_of_batch(request, member, queue, self._core.limits, now):
                batch = [request, *others]
                queue.take_batch(batch, pool)
                self._attempts.start_batch(batch, member, now)
            else:
                queue.take(request, pool)
                self._attempts.start(request, member, now)
        if self._requests.suspects.waiting and not skip_deferred:
            self._serve_with_deferred(pool, now)
        if pool.backlog and member.state is _IDLE:
            end_backlog_if_idle(pool, queue, self._core.limits)

    def _next_for(self, member: Member, now: float) -> Request | None:
        """Return the waiting request whose turn it is at this worker. It stays in the queue."""
        if self._core.limits.batch_wait_s:
            return self._next_after_batch_wait(member, now)
        queue = self._requests.queue
        request = queue.first_for(member)
        if request is not None and may_kill_last_worker(request, member.pool):
            # It has killed a worker, and this is the last. Another request goes first if one waits.
            return first_for_last_worker(queue.all_for(member), member.pool, now) or request
        return request

    # --- 3. a worker has come or gone -------------------------------------------------------------

    def reschedule_all(self, now: float) -> None:
        """Take all requests from the queue, and schedule each again in their order."""
        self.must_reschedule = False
        self._requests.suspects.clear_troubles()
        queue = self._requests.queue
        left = dict.fromkeys(queue.take_all())  # an ordered set
        while left:
            self._reschedule_next(left, now)
            if self._spoilt.has_readmitted:  # a worker is back, so begin again
                self._spoilt.has_readmitted = False
                left = dict.fromkeys([*queue.take_all(), *left])
        for pool in self._core.pools:
            end_backlog_if_idle(pool, queue, self._core.limits)

    def _reschedule_next(self, left: dict[Request, None], now: float) -> None:
        """Remove the next request from ``left`` and schedule it. If it gets an idle worker, the
        same rules hold as in ``serve``."""
        request = next(iter(left))
        choice = choose(request)
        if isinstance(choice, Member) and may_kill_last_worker(request, choice.pool):
            request = first_for_last_worker(_going_to(choice, left), choice.pool, now) or request
            choice = choose(request)
        del left[request]
        if not isinstance(choice, Member):
            self.apply_choice(choice, request, now, is_new_to_queue=False)
        elif has_waited_too_long(request, choice.pool, _going_to(choice, left), now):
            shed(request, self._requests, now)
        else:
            self._send_or_hold(request, choice, now, is_new_to_queue=False)
            if request.runs.worker is not None:
                self._requests.queue.pass_turn(choice.pool)  # as if it had left the queue now

    # --- additions: a request waits although a worker is idle, for a batch or as a suspect --------

    def _send_or_hold(
        self, request: Request, member: Member, now: float, is_new_to_queue: bool
    ) -> None:
        """Send a request to an idle worker. Queue it instead if it is deferred or waits for a batch
        to fill, and the queue has room."""
        is_deferred = self._requests.suspects.should_defer(request, member.pool, now)
        may_wait = is_deferred or may_wait_for_batch(request, member, self._core.limits)
        if not may_wait or (is_new_to_queue and not self._has_room_for(request)):
            self._attempts.start(request, member, now)
            return
        self.enqueue(member.pool, (request,), now)
        if not is_deferred:
            set_batch_timer(self._core, request, member.pool)
            self.serve(member, now, skip_deferred=True)  # the batch may be full now

    def serve_all(self, pool: Pool, now: float) -> None:
        """Serve the idle workers of the pool, for as long as requests wait for them."""
        while pool.idle and self._requests.queue.count_in(pool):
            member = next(iter(by_preference(pool)))
            self.serve(member, now)
            if member.state is _IDLE:
                break  # what waits is for none of the idle workers

    def _next_after_batch_wait(self, member: Member, now: float) -> Request | None:
        """Return the first request for this worker once a batch is full or its wait is over. Until
        then, return None and set the timer for that."""
        queue = self._requests.queue
        first: Request | None = None
        for request in queue.all_for(member):
            if request.waits.is_deferred:
                continue
            first = first or request
            if not should_wait_for_batch(request, member, queue, self._core.limits, now):
                return request if request.placement.must_run_alone else first
            set_batch_timer(self._core, request, member.pool)
        return None

    def _serve_with_deferred(self, pool: Pool, now: float) -> None:
        """Search the pool's whole queue for requests that its idle workers may take: deferred ones
        whose turn has come, and those behind them. No request changes its pool by that."""
        if not pool.idle:
            return
        queue = self._requests.queue
        self._requests.suspects.clear_troubles()
        for request in list(queue.all_in(pool)):
            if self._spoilt.has_readmitted:
                return  # all requests are about to be scheduled again, in their order
            if request.id in queue and self._may_run_now(request, pool, now):
                if self._core.limits.batch_wait_s:
                    # Queued again by itself, it would wait for a batch behind later requests.
                    self.reschedule_all(now)
                    return
                queue.take(request, pool)
                self.schedule(request, now)
                if not pool.idle:
                    return

    def _may_run_now(self, request: Request, pool: Pool, now: float) -> bool:
        has_idle_worker = isinstance(choose(request), Member)
        return has_idle_worker and not self._requests.suspects.should_defer(request, pool, now)

    # --- additions: the queue is full -------------------------------------------------------------

    def _has_room_for(self, request: Request) -> bool:
        return self._requests.queue.has_room_for(request, self._core.limits, self._core.pools)

    def _divert_or_refuse(self, choice: Choice, request: Request, now: float) -> None:
        """Refuse a request because the queue is full, unless a worker that is not its first choice
        can take it at once: one of a fallback pool, or one that its session key does not prefer."""
        affinity = request.placement.affinity
        member = idle_elsewhere(request, choice) if isinstance(choice, Pool) else None
        if member is not None:
            self._attempts.start(request, member, now)
        elif affinity is None or not affinity.may_wait or self._core.limits.sticky_wait_s is None:
            self._requests.refuse(request, Reason.QUEUE_FULL, now)
        else:
            affinity.reset(may_wait=False)
            self.schedule(request, now, is_new_to_queue=True)


def _going_to(member: Member, requests: Iterable[Request]) -> Iterator[Request]:
    """Yield those of the requests for which ``choose`` picks this worker."""
    return (request for request in requests if choose(request) is member)
