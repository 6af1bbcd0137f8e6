"""Checks that a worker whose attempt has timed out is replaced or killed at the right time."""

from balancer.core.actions import Kill, Replace
from tests.faults.simulation.records.core_model import CoreModel
from tests.faults.simulation.records.records import NEVER, TINY_S, Attempt, State, Violation, Worker

_LOOK_EVERY_S = 1.0


def check_kill(model: CoreModel, now: float, action: Kill) -> None:
    worker = model.worker_table.find(action.worker)
    if worker is None:
        raise Violation("P9 hang", f"{action} of a worker that is gone or killed already")
    attempt = worker.attempt
    if action.requests != (attempt.requests if attempt is not None else ()):
        raise Violation("P9 hang", f"{action}, but it holds {attempt}")
    if worker.state is State.ASKED:
        return  # see ``range_checks``
    if attempt is not None and model.awaited(attempt):
        raise Violation("overtime", f"{action}, and {model.awaited(attempt)} wait for it")
    kill_at = _kill_at(worker)
    if attempt is not None and worker.is_ours:
        kill_at = model.replace_at(attempt, now) if attempt.is_over else NEVER
    if now < kill_at - TINY_S:
        raise Violation("P9 hang", f"{action} before {kill_at}")


def _kill_at(worker: Worker) -> float:
    """Return the latest time for killing or replacing the worker, if nothing else happens to it."""
    if not worker.is_ours:
        return NEVER
    if worker.attempt is not None:
        return worker.attempt.kill_at
    return worker.ready_until if worker.state is State.CONNECTING else NEVER


def check_replace(model: CoreModel, now: float, action: Replace) -> None:
    worker = model.worker_table.find(action.worker)
    attempt = worker.attempt if worker is not None else None
    if worker is None or attempt is None or action.requests != attempt.requests:
        raise Violation("replace", f"{action}, but it is {worker}")
    if attempt.is_kept:
        raise Violation("slow is not dead", f"{action} of a worker that keeps its slot")
    if not attempt.may_run_over or attempt.is_replaced or not _may_be_replaced(worker):
        raise Violation("replace", f"{action} is not called for: {worker}")
    if now < model.replace_at(attempt, now) - TINY_S:
        raise Violation("replace", f"{action} before {model.replace_at(attempt, now)}")
    if not model.awaited(attempt):
        raise Violation("replace", f"{action}, and no request waits for it")
    if model.worker_table.replaced(worker.pool) >= len(model.worker_table.slots[worker.pool]):
        raise Violation("replace", f"{action}, and the pool has one beside each slot")


def _may_be_replaced(worker: Worker) -> bool:
    return worker.is_ours and worker.state is not State.DRAINING


def note_late_workers(model: CoreModel, now: float) -> None:
    """Update when each overdue worker is to be replaced. That time moves when the worker's client
    leaves, and when its pool learns of a longer job."""
    for worker in model.worker_table.all():
        attempt = worker.attempt
        if attempt is not None and attempt.is_over:
            attempt.kill_at = max(attempt.kill_at, model.replace_at(attempt, now))
            attempt.look_at = max(attempt.look_at, attempt.kill_at)
            if attempt.kill_at <= now and not _has_room(model, worker.pool):
                attempt.look_at = now + _LOOK_EVERY_S


def check_replaced(model: CoreModel, now: float) -> None:
    """Check after the timers that each worker whose replacement is due was replaced, if its pool
    has room for that. The core must consider the other workers again a second later."""
    for worker in model.worker_table.all():
        attempt = worker.attempt
        if attempt is None or not attempt.is_over or attempt.look_at > now:
            continue
        is_due = _is_to_be_looked_at(worker, attempt) and model.awaited(attempt)
        # If a worker was killed in this step, the core may have considered this one before the kill
        # made room.
        if (
            is_due
            and _has_room(model, worker.pool)
            and worker.pool not in model.worker_table.killed_in
        ):
            raise Violation("replace", f"{worker} keeps its slot since {attempt.look_at}")
        attempt.look_at = now + _LOOK_EVERY_S


def _has_room(model: CoreModel, pool: str) -> bool:
    return _beside(model, pool) < len(model.worker_table.slots[pool])


def _beside(model: CoreModel, pool: str) -> int:
    """Count the pool's overdue workers that finish their attempt after losing their slot, including
    those that were retired for another reason."""
    retired = [
        worker.attempt
        for worker in model.worker_table.aside.values()
        if worker.pool == pool and worker.state is State.DRAINING
    ]
    late = [one for one in retired if one is not None and one.may_run_over and one.is_over]
    return model.worker_table.replaced(pool) + sum(not attempt.is_replaced for attempt in late)


def _is_to_be_looked_at(worker: Worker, attempt: Attempt) -> bool:
    return attempt.may_run_over and not attempt.is_replaced and _may_be_replaced(worker)


def next_date(model: CoreModel, worker: Worker) -> float:
    """Return when the core must next act for this worker, if nothing else happens to it."""
    attempt = worker.attempt
    if attempt is None:
        kill_at = _kill_at(worker)
        return kill_at if kill_at < worker.ejected_until else worker.ejected_until
    if not attempt.is_over:
        return attempt.times_out_at
    waiting = model.awaited(attempt)
    if not waiting:
        return _kill_at(worker)
    ends_at = max(request.deadline for request in waiting)
    return min(ends_at, attempt.look_at) if _is_to_be_looked_at(worker, attempt) else ends_at
