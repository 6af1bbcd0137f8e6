"""Match requests with workers. There are three occasions for that:

1. ``schedule``: a request needs a worker, because it is new or its attempt has failed. If
   ``choose`` names an idle worker, the request is sent there. If the workers are busy, or one may
   come back, the request is queued. If no worker is left, the request ends with a 503.
2. ``serve``: a worker has become idle. It is sent the first request of its pool's queue that it may
   take.
3. ``reschedule_all``: a worker has come or gone, so a waiting request may belong elsewhere. The
   queue is emptied, and each of its requests is scheduled again. If the worker is only one of many
   (``Pools.has_changed``), ``serve_idle`` is enough. Only the dispatcher calls these two.

So a request waits only if no idle worker may take it. Three additions make exceptions:

- ``Batches.next_for`` decides which waiting requests an idle worker gets together in one message,
  and whether they first wait for more requests. A request that may wait for a batch to fill is
  queued even if a worker is idle.
- ``sheds`` lets an overloaded pool refuse a request that has waited too long.
- A request that has lost a worker may have to leave an idle worker to the other requests
  (``requests/containment.py``).
"""

from collections.abc import Iterable, Sequence

from balancer.protocol.vocabulary import Reason
from balancer.router.core.core_state import CoreState
from balancer.router.core.pools.policies import by_preference
from balancer.router.core.pools.pool import Pool, Worker
from balancer.router.core.pools.session_affinity import await_preferred
from balancer.router.core.pools.worker_states import State
from balancer.router.core.requests.request_lifecycle import Request
from balancer.router.core.requests.requests import Requests
from balancer.router.core.requests.wait_log import WaitCause
from balancer.router.core.scheduling.attempts import Attempts
from balancer.router.core.scheduling.batches import Batches
from balancer.router.core.scheduling.overflow import idle_elsewhere
from balancer.router.core.scheduling.overload import end_backlog_if_idle, sheds
from balancer.router.core.scheduling.wait_timers import awaited_limits, set_wait_timers
from balancer.router.core.scheduling.worker_choice import AwaitWorker, GiveUp, choose


class Scheduler:
    """Sends requests to workers, or queues them."""

    def __init__(self, core: CoreState, requests: Requests, attempts: Attempts) -> None:
        self._core = core
        self._requests = requests
        self._queue = requests.queue
        self._attempts = attempts
        self._batches = Batches(core, requests.queue)
        self._has_keys = False
        """True if a request with a session key may be in the queue."""
        self._changed: list[Request] = []
        """The queued requests that may belong elsewhere since the current event."""

    # --- 1. a request needs a worker --------------------------------------------------------------

    def schedule(self, request: Request, now: float, *, has_room: bool = False) -> None:
        """Send a request to an idle worker, let it wait for one, or end it with a 503.

        ``has_room`` means that the request was waiting already, so a full queue does not refuse it.
        """
        choice = choose(request)
        if isinstance(choice, Worker) and not self._batches.may_wait(request, choice):
            self._attempts.start(request, choice, now)
        elif isinstance(choice, GiveUp):
            self._requests.give_up(request, now)
        elif has_room or self._queue.has_room_for(request, self._core):
            self._let_wait(request, choice, now)
        else:
            self._divert_or_refuse(request, choice, now)

    def _let_wait(self, request: Request, choice: Worker | Pool | AwaitWorker, now: float) -> None:
        """Queue a request, and set the timers that limit its wait."""
        if isinstance(choice, Pool):  # the pool's workers are busy
            self.enqueue(choice, (request,), now)
            self.serve_full_batches(choice, now)
        elif isinstance(choice, AwaitWorker):  # no worker can take it, but one may come back
            self._queue.add(request, None)
            set_wait_timers(self._core, request, choice, now)
        else:  # a worker is idle, but the request waits for others to share a batch with
            self.enqueue(choice.pool, (request,), now)
            self._batches.set_timer(request, choice.pool)
            self.serve(choice, now)  # the batch may be full now
            self.serve_full_batches(choice.pool, now)  # another worker may take no batches

    def enqueue(self, pool: Pool, requests: Sequence[Request], now: float) -> None:
        """Queue the requests for a pool, and set their timers."""
        self._queue.add_all(requests, pool)
        if len(requests) > 1 and pool.serving and self._core.limits.queue_timeout_s is None:
            # Requests are queued as a group only if they are new and have no session key. In a pool
            # with workers and without a ``queue_timeout``, such requests need no timer besides
            # their deadline.
            first_wait = ((now, WaitCause.BUSY_WORKERS),)
            for request in requests:
                request.wait_log = first_wait
            return
        for request in requests:
            if request.placement.affinity is not None:
                self._has_keys = True
                await_preferred(request.placement.affinity, pool)
            set_wait_timers(self._core, request, pool, now)

    def _divert_or_refuse(
        self, request: Request, choice: Worker | Pool | AwaitWorker, now: float
    ) -> None:
        """Handle a request that should wait, but finds the queue full. It is refused, unless a
        worker can take it at once. For that it may give up waiting for a batch, go to the fallback
        pool, or go to another worker than its session key prefers."""
        affinity = request.placement.affinity
        worker = idle_elsewhere(request, choice) if isinstance(choice, Pool) else choice
        limits = awaited_limits(self._core, request, choice)
        if isinstance(worker, Worker):
            self._attempts.start(request, worker, now)
        elif affinity is None or not affinity.may_wait or limits.sticky_wait_s is None:
            self._requests.refuse(request, Reason.QUEUE_FULL, now)
        else:
            affinity.reset(may_wait=False)
            self.schedule(request, now)

    # --- 2. a worker needs a request --------------------------------------------------------------

    def serve(self, worker: Worker, now: float) -> None:
        """Send the next waiting request or batch to this worker, if the worker is idle. If a
        request is refused instead, for example because its time is almost over, take the next
        request."""
        queue = self._queue
        pool = worker.pool
        while queue.places and worker.state is State.IDLE:
            batch = self._batches.next_for(worker, now)
            if not batch:
                break
            if pool.backlog and sheds(batch[0], pool, queue.all_for(worker), self._requests, now):
                continue
            if len(batch) == 1:
                queue.take(batch[0], pool)
                self._attempts.start(batch[0], worker, now)
            else:
                queue.take_batch(batch, pool)
                self._attempts.start_batch(batch, worker, now)
        if pool.backlog and worker.state is State.IDLE:
            end_backlog_if_idle(pool, queue)

    def serve_full_batches(self, pool: Pool, now: float) -> None:
        """Serve the workers that wait for a batch to fill. Any request that joins the queue counts
        towards a batch, even one that waits for another worker."""
        if pool.idle and pool.limits.batch_wait_s:
            self._serve_each_idle(pool, now)

    def serve_all(self, pool: Pool, now: float) -> None:
        """Send waiting requests to the idle workers of the pool, until either runs out."""
        while pool.idle and self._queue.count_in(pool):
            worker = next(iter(by_preference(pool)))
            self.serve(worker, now)
            if worker.state is State.IDLE:
                break  # this worker has taken none of the waiting requests

    # --- 3. a worker has come or gone -------------------------------------------------------------

    def note_change(self, request: Request) -> None:
        """Note that a request may now go to other workers, because an earlier run of it is over."""
        if request.on_change is not None:
            request.on_change(request)
        if request.id in self._queue:
            self._changed.append(request)
            self._core.pools.has_changed = True

    def serve_idle(self, now: float) -> None:
        """Leave each request in its queue, and let the idle workers take what they may. If a
        changed request does not belong in its queue any more, ask for ``reschedule_all``."""
        while self._changed:
            if not self._stays(self._changed.pop(), now):
                self._core.pools.must_reschedule = True
                return
        for pool in self._core.pools:
            for request in self._queue.all_in(pool) if self._has_keys else ():
                if request.placement.affinity is not None:
                    await_preferred(request.placement.affinity, pool)
            self._serve_each_idle(pool, now)
            if self._core.pools.is_settled:  # else a worker has become idle, and is served next
                end_backlog_if_idle(pool, self._queue)

    def _serve_each_idle(self, pool: Pool, now: float) -> None:
        for worker in list(by_preference(pool)) if self._queue.count_in(pool) else ():
            self.serve(worker, now)

    def _stays(self, request: Request, now: float) -> bool:
        """Update the timers of a changed request. Return False if it belongs in another queue."""
        if request.id not in self._queue:
            return True
        choice = choose(request)
        pool = choice if isinstance(choice, Pool) else None
        if isinstance(choice, Worker | GiveUp) or not self._queue.waits_for(request, pool):
            return False
        set_wait_timers(self._core, request, choice, now)
        return True

    def reschedule_all(self, now: float) -> None:
        """Take all requests from the queue, and schedule each again in their order."""
        self._core.pools.avoided_max, self._has_keys = 0, False
        self._changed.clear()
        left = dict.fromkeys(self._queue.take_all())  # an ordered set
        for request in list(left):
            del left[request]
            choice = choose(request)
            if not isinstance(choice, Worker):
                self.schedule(request, now, has_room=True)
            elif not sheds(request, choice.pool, _going_to(choice, left), self._requests, now):
                self.schedule(request, now, has_room=True)
                if request.runs.worker is not None:
                    # Lower priorities go first once in a fixed number of served requests. This
                    # request went to its worker without being queued again, so count it here.
                    self._queue.pass_turn(choice.pool)
            # Scheduling this request has changed which workers are available, for example by ending
            # the pause of a worker that had errors. So put the remaining requests back into the
            # queue. The dispatcher then calls this method again.
            if not self._core.pools.is_settled:
                self._core.pools.must_reschedule = True
                for other in left:
                    self._queue.add(other, None)
                return
        for pool in self._core.pools:
            end_backlog_if_idle(pool, self._queue)


def _going_to(worker: Worker, requests: Iterable[Request]) -> Iterable[Request]:
    """Yield the requests for which ``choose`` picks this worker."""
    return (request for request in requests if choose(request) is worker)
