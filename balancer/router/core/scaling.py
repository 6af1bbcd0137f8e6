"""Start and stop the workers of a pool with a range.

The rule: a new worker is started for a request that waits for busy workers, and a worker that has
been idle for ``scale_down_after`` is stopped. The pool has a slot for each worker up to its upper
bound.

Only the worker knows whether it has background work. So the worker is asked before it is stopped,
and gets no request until it has answered.

- A range counts only the pool's *own* workers, which the cluster starts itself. A worker that
  somebody else runs at an endpoint is never stopped, and is not expected back when it is down.
- Above the lower bound, no more workers are started than requests wait for them. No worker is
  started only to hedge a slow request.
- If the workers have lanes, the workers up to the lower bound share the requests. Each further
  worker gets a request only if all workers before it are full.
- The queue has extra room for the requests that the workers of the spare slots would run.
- A spare slot can get a new worker only when its last process has ended.
- A worker that dies is restarted, and is stopped later if it stays idle. If a worker cannot start,
  the launcher keeps trying for ``scale_down_after``.
- A worker whose event loop is blocked cannot say whether it is idle. If it has no lanes, it is
  killed only if it has not answered within ``Limits.first_ping_timeout_s``, and a request waits for
  it.
"""

from collections.abc import Iterator
from itertools import chain

from balancer.protocol.vocabulary import AttemptFailure
from balancer.router.core.actions import AskIdle, StartWorker, StopWorker
from balancer.router.core.core_state import CoreState
from balancer.router.core.events import IdleAnswered
from balancer.router.core.outcomes.workers import Workers
from balancer.router.core.pools.pool import Pool, Worker
from balancer.router.core.pools.spare_slots import Spare, by_number
from balancer.router.core.pools.worker_states import IN_ROTATION, Signal, State
from balancer.router.core.requests.containment import avoids
from balancer.router.core.requests.queue import Queue
from balancer.router.core.requests.request_lifecycle import Request
from balancer.router.core.scheduling.overflow import may_overflow
from balancer.router.core.scheduling.own_process import OwnProcess
from balancer.router.core.timer_events import IdleDue, IdleUnanswered

ASK_AGAIN_MIN_S = 0.1
"""If an idle worker could not be stopped, at least this much time passes before it is asked again,
however short ``scale_down_after`` is."""
_COMING = {State.DOWN, State.CONNECTING}


class Scaling:
    """Starts and stops workers as the requests need them, within the range of each pool."""

    def __init__(
        self, core: CoreState, queue: Queue, workers: Workers, own_process: OwnProcess
    ) -> None:
        self._core = core
        self._queue = queue
        self._workers = workers
        self._own_process = own_process

    def adjust_to_load(self, now: float) -> None:
        """Start the workers that the pools need after an event. In each pool that is above its
        lower bound, set the timer that looks for idle workers to stop."""
        for pool in self._core.pools.order:
            if pool.spares:
                self._grow(pool)
            if pool.idle_timer is None and _has_surplus(pool):
                self._set_idle_timer(pool, now)

    # --- more workers -----------------------------------------------------------------------------

    def _grow(self, pool: Pool) -> None:
        """Start workers until the pool has reached its lower bound, and the workers that are
        starting have room for all waiting requests."""
        bounds = pool.settings.range
        is_too_small = bounds is None or pool.own < bounds.least
        if not (is_too_small or self._queue.places or self._own_process.without_process):
            return
        if Spare.FREE not in pool.spares.values():
            return
        free = sorted([one for one in pool.spares if pool.spares[one] is Spare.FREE], key=by_number)
        while free and (bounds is None or pool.own < bounds.least):
            self._start(pool, free.pop(0))
        if bounds is None or not free:
            return
        coming = [one for one in pool.workers.values() if one.is_ours and one.state in _COMING]
        places = {one.slot: bounds.concurrency for one in coming}
        for request in self._waiting_for(pool):
            excluded = request.placement.excluded
            usable = (one for one in places if not avoids(request, pool.workers[one]))
            slot = next((one for one in chain(usable, free) if one not in excluded), None)
            if slot is None:
                continue
            if slot not in places:
                free.remove(slot)
                self._start(pool, slot)
                places[slot] = bounds.concurrency
                if not free:
                    return
            places[slot] -= 1
            if not places[slot]:
                del places[slot]

    def _waiting_for(self, pool: Pool) -> Iterator[Request]:
        """Yield the waiting requests that a new worker of this pool would take. Of the requests
        that have the same session key, and so wait for the same worker, yield only the first."""
        yield from self._own_process.without_process.get(pool, [])
        keys: set[bytes] = set()
        for request in self._queue.all_in(pool):
            affinity = request.placement.affinity
            if not _needs_new_worker(request, pool):
                continue
            if affinity is None or not affinity.may_wait or request.runs.attempts:
                yield request
            elif affinity.key_hash not in keys:
                keys.add(affinity.key_hash)
                yield request
        for full in self._core.pools.order:
            if not full.spares:
                for request in self._overflowing(full, pool):
                    if _needs_new_worker(request, pool):
                        yield request

    def _overflowing(self, full: Pool, pool: Pool) -> Iterator[Request]:
        """Yield the requests that wait for the busy pool ``full``, and that may go to ``pool``
        because it is the fallback pool of ``full``."""
        if full.overflow is pool:
            for request in self._queue.all_in(full):
                if may_overflow(request, pool) and not _has_idle_for(request, full):
                    yield request

    def _start(self, pool: Pool, slot: str) -> None:
        self._core.pools.add(slot, pool.name)
        self._core.actions.append(StartWorker(slot))

    # --- fewer workers ----------------------------------------------------------------------------

    def _set_idle_timer(self, pool: Pool, now: float) -> None:
        """Set the pool's timer for when the first of its workers can have been idle long enough."""
        since = min((worker.idle_since for worker in _idle_workers(pool)), default=now)
        due_at = max(now, min(since, now) + self._core.limits.scale_down_after_s)
        pool.idle_timer = self._core.timers.set(due_at, IdleDue(pool.name))

    def reconfigure(self) -> None:
        """Cancel the idle timers after a reload, which may have changed ``scale_down_after``. They
        are set again, with the new value, once the event has been handled."""
        for pool in self._core.pools.order:
            self._core.timers.cancel(pool.idle_timer)
            pool.idle_timer = None

    def on_idle_due(self, event: IdleDue, now: float) -> None:
        """Ask the workers that have been idle for ``scale_down_after`` whether they can stop,
        beginning with the highest slot number."""
        pool = self._core.pools.named(event.pool)
        pool.idle_timer = None
        for worker in sorted(_idle_workers(pool), key=_number_of, reverse=True):
            if worker.idle_since + self._core.limits.scale_down_after_s > now:
                continue
            if self._is_awaited(worker):
                self._restart_idle_time(worker, now)
            elif _has_surplus(pool) and pool in self._core.pools.order:
                self._core.pools.move(worker, Signal.ASKED)
                self._await_answer(worker, now)
                self._core.actions.append(AskIdle(worker.id))

    def on_idle_answered(self, event: IdleAnswered, now: float) -> None:
        """Stop the worker, unless it has background work or has become necessary meanwhile."""
        worker = self._core.pools.find(event.worker)
        if worker is None or worker.state is not State.ASKED:
            return
        self._core.timers.cancel(worker.timer)
        worker.timer = None
        pool = worker.pool
        bounds = pool.settings.range
        is_needed = bounds is None or pool.own_serving < bounds.least or self._is_awaited(worker)
        if is_needed or event.background_work:
            self._restart_idle_time(worker, now)
            self._core.pools.move(worker, Signal.READY)
        else:
            self._core.actions.append(StopWorker(worker.id))
            self._workers.on_slot_spare(worker.slot, pool, Spare.STOPPING, now)

    def on_idle_unanswered(self, event: IdleUnanswered, now: float) -> None:
        """Handle a worker that has not said whether it can stop. Background work may block its
        event loop for a long time, so the worker normally gets more time. It is killed only if a
        request waits for it, and no other worker of the pool is starting."""
        worker = self._core.pools.find(event.worker)
        if worker is None or worker.state is not State.ASKED:
            return
        if self._is_awaited(worker) and Spare.STARTING not in worker.pool.spares.values():
            self._workers.kill(worker, AttemptFailure.DIED, now)
        else:
            self._await_answer(worker, now)

    def _await_answer(self, worker: Worker, now: float) -> None:
        due_at = now + worker.pool.limits.first_ping_timeout_s
        worker.timer = self._core.timers.set(due_at, IdleUnanswered(worker.id))

    def _restart_idle_time(self, worker: Worker, now: float) -> None:
        """Keep an idle worker for now, by starting its idle time again."""
        worker.idle_since = now + max(0.0, ASK_AGAIN_MIN_S - self._core.limits.scale_down_after_s)

    def _is_awaited(self, worker: Worker) -> bool:
        """Return True if a waiting request may go to this worker."""
        return self._queue.first_for(worker) is not None or any(
            worker.slot not in request.placement.excluded
            for full in self._core.pools.order
            for request in self._overflowing(full, worker.pool)
        )


def _needs_new_worker(request: Request, pool: Pool) -> bool:
    """Return True if a request waits only because the pool has no free worker for it."""
    if _has_idle_for(request, pool):
        return False
    placement = request.placement
    waits_for_key = placement.affinity is not None and placement.affinity.awaited_slot is not None
    if not waits_for_key:
        return True
    usable = (one for one in pool.workers.values() if one.slot not in placement.excluded)
    return not any(one.state in IN_ROTATION for one in usable)


def _has_idle_for(request: Request, pool: Pool) -> bool:
    untried = (one for slot, one in pool.idle.items() if slot not in request.placement.excluded)
    return any(not avoids(request, one) for one in untried)


def _has_surplus(pool: Pool) -> bool:
    """Return True if more of the pool's own workers are idle or busy than its lower bound
    requires."""
    bounds = pool.settings.range
    return bounds is not None and pool.own_serving > bounds.least


def _idle_workers(pool: Pool) -> list[Worker]:
    """Return the pool's own workers that run no request. Being in ``pool.idle`` is not enough,
    because a worker with lanes is listed there as long as it has room for one more request."""
    return [worker for worker in pool.idle.values() if worker.is_ours and not worker.load]


def _number_of(worker: Worker) -> tuple[int, str]:
    return by_number(worker.slot)
