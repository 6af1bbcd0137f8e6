"""Checks of hedges. A hedge is a second attempt that runs at the same time as a slow one.

It may use only an idle worker that no waiting request needs.
"""

from collections.abc import Iterator

from balancer.protocol.vocabulary import AttemptFailure, RequestId, WorkerId
from balancer.router.core.actions import Hedge
from tests.faults.simulation.checks.attempt_checks import check_times, check_untried
from tests.faults.simulation.checks.order_checks import is_preferred
from tests.faults.simulation.records.batch_rules import may_wait_for, up_for
from tests.faults.simulation.records.core_model import CoreModel
from tests.faults.simulation.records.records import (
    TINY_S,
    Attempt,
    OpenRequest,
    State,
    Violation,
    Worker,
)


def check_hedge(model: CoreModel, now: float, action: Hedge) -> None:
    forward, slow_worker = action.forward, action.slow_worker
    request = model.open_requests.get(forward.request)
    attempt = request.attempt_at(slow_worker) if request is not None else None
    if request is None or attempt is None:
        raise Violation("P1 one answer", f"{action}, and nobody waits for {slow_worker}")
    if not _may_have_another(request) or attempt.is_batch:
        raise Violation("hedge", f"{action} of {request}")
    if not model.hedges.is_slow(attempt.pool, now - attempt.started_at):
        raise Violation("hedge", f"{action} after {now - attempt.started_at} s")
    if not model.hedges.allows_one(attempt.pool):
        raise Violation("hedge budget", f"{action}: too many")
    waiting = [*_waiting_for(model, now, attempt.pool)]
    if waiting and not _has_timeout_now(model, now):
        raise Violation("hedge", f"{action}, and {waiting} wait")
    worker = model.worker_table.workers.get(forward.worker.slot)
    # A worker whose ejection ends at this very moment is idle, although the model does not show
    # that yet.
    is_idle = worker is not None and (worker.state is State.IDLE or worker.ejected_until <= now)
    if worker is None or worker.id != forward.worker or not is_idle:
        raise Violation("P3 one at a time", f"{action} goes to {worker}")
    if worker.pool != attempt.pool:
        raise Violation("hedge", f"{action} goes to another pool")
    check_untried(model, request, worker)
    check_times(model, now, [forward])
    for other in _untried_idle(model, request, attempt):
        if is_preferred(model, request, other, worker):
            raise Violation("sweep order", f"{other.id} comes before {worker.id}")


def _may_have_another(request: OpenRequest) -> bool:
    """Whether the request may be hedged. It may not if it was hedged before, has harmed a worker,
    has a key, or must not run twice."""
    is_alone = AttemptFailure.HEDGED not in {one.why for one in request.failed}
    harmless = not (request.strikes or request.is_suspect or request.arrived.exclusive)
    return is_alone and harmless and not request.arrived.once and request.arrived.key is None


def _waiting_for(model: CoreModel, now: float, pool: str) -> Iterator[RequestId]:
    for request in (*model.queued.values(), *model.unplaced.values()):
        if may_wait_for(model, now, request, pool) and up_for(model, request)[0] == pool:
            yield request.arrived.request


def _has_timeout_now(model: CoreModel, now: float) -> bool:
    """Whether some attempt times out at this very moment. Until the core has handled that timer,
    requests still wait for that worker's pool."""
    attempts = (worker.attempt for worker in model.worker_table.all())
    return any(one is not None and abs(one.times_out_at - now) <= TINY_S for one in attempts)


def _untried_idle(model: CoreModel, request: OpenRequest, attempt: Attempt) -> Iterator[Worker]:
    for slot in model.worker_table.slots[attempt.pool]:
        worker = model.worker_table.workers.get(slot)
        is_idle = worker is not None and worker.state is State.IDLE
        if worker is not None and is_idle and slot not in request.excluded_slots:
            yield worker


class HedgeWatch:
    """Finds slow requests that should have got a second worker."""

    def __init__(self, model: CoreModel) -> None:
        self._model = model
        self._soon: set[tuple[RequestId, WorkerId]] = set()
        """The attempts that were not slow yet when the core last handled timers, and that could
        have been hedged ever since."""

    def check(self, now: float) -> None:
        """Check at the end of a step that no hedge was missed. An attempt must be hedged if a hedge
        was possible both before and after the moment at which it became slow."""
        model = self._model
        if model.hedges.after_s is None:
            self._soon.clear()
            return
        if model.event is not None and not self._soon:
            return  # an event can only make the set smaller
        able = {
            (request.arrived.request, attempt.worker): now - attempt.started_at
            for request in model.open_requests.values()
            if (attempt := request.current_attempt) is not None
            and self._could_have_another(request, attempt, now)
        }
        slow = {key for key, took_s in able.items() if took_s >= model.hedges.after_s}
        if model.event is None:
            if slow & self._soon:
                raise Violation("hedge", f"{slow & self._soon} are slow, and others are idle")
            self._soon = able.keys() - slow
        else:
            self._soon &= able.keys()

    def _could_have_another(self, request: OpenRequest, attempt: Attempt, now: float) -> bool:
        model, worker = self._model, self._model.worker_table.workers.get(attempt.worker.slot)
        return (
            worker is not None
            and worker.attempt is attempt  # else the attempt's worker was retired
            and not attempt.is_batch
            and attempt.pool not in request.declined_pools
            and request.deadline - now >= model.limits.try_start_min_s
            and next(_untried_idle(model, request, attempt), None) is not None
            and _may_have_another(request)
            and model.hedges.allows_one(attempt.pool)
            and next(_waiting_for(model, now, attempt.pool), None) is None
            # A request that avoids a pool's workers waits in that pool's queue, too.
            and all(one.excluded_slots <= one.failed_slots for one in model.queued.values())
        )
