"""Checks that a worker is killed exactly at the limit of its attempt, and that its handler unwinds
exactly if the kill ends all its requests."""

from balancer.router.core import events as ev
from balancer.router.core.actions import Kill
from tests.faults.simulation.records.core_model import CoreModel
from tests.faults.simulation.records.records import NEVER, TINY_S, State, Violation, Worker


def check_kill(model: CoreModel, now: float, action: Kill) -> None:
    worker = model.worker_table.find(action.worker)
    if worker is None:
        raise Violation("P9 hang", f"{action} of a worker that is gone or killed already")
    attempt = worker.attempt
    if action.requests != (attempt.requests if attempt is not None else ()):
        raise Violation("P9 hang", f"{action}, but it holds {attempt}")
    if worker.state is State.ASKED:
        return  # see ``range_checks``
    if now < _kill_at(worker) - TINY_S:
        raise Violation("P9 hang", f"{action} before {_kill_at(worker)}")


def _kill_at(worker: Worker) -> float:
    """Return when the worker is to be killed, if nothing else happens to it."""
    if not worker.is_ours:
        return NEVER
    if worker.attempt is not None:
        return worker.attempt.limit_at
    return worker.ready_until if worker.state is State.CONNECTING else NEVER


def next_date(worker: Worker) -> float:
    """Return when the core must next act for this worker, if nothing else happens to it."""
    attempt = worker.attempt
    if attempt is None:
        kill_at = _kill_at(worker)
        return kill_at if kill_at < worker.ejected_until else worker.ejected_until
    return _kill_at(worker) if attempt.is_over else attempt.times_out_at


def check_unwinding(model: CoreModel) -> None:
    """Check the kills of this step, now that the fates of their requests are known."""
    is_cancelled = isinstance(model.event, ev.RequestCancelled)
    for order, was_abandoned, attempt in model.worker_table.kills:
        if attempt is None or (was_abandoned and not is_cancelled) or True in attempt.goes_on:
            allowed = {False}
        else:
            allowed = {True, False} if None in attempt.goes_on else {True}
        if order.may_unwind not in allowed:
            raise Violation("unwinding", f"{order} of {attempt}")
