"""Record an attempt that brought no answer, and what that means for the request's next one.

Each failure settles three questions: whether the request may have run, whether it is to blame for
the failure, and which workers may still get it. Nothing here changes the request's phase.
"""

from dataclasses import replace

from balancer.core.events import FailedTry, Why, WorkerId
from balancer.core.requests.request_lifecycle import Request
from balancer.core.requests.request_parts import Done, History, RunningTry

MAY_HAVE_RUN = {Why.GARBLED, Why.TIMEOUT, Why.DIED}
STRIKES = {Why.TIMEOUT, Why.DIED}
"""Failures that the request itself may have caused."""
EXCLUDES_SLOT = {Why.EMPTY, Why.GARBLED, Why.TIMEOUT}
"""After these failures the slot would only fail again. After a death, its new process may not."""
SAFE_FOR_ONCE = {Why.UNDELIVERED, Why.EMPTY}
"""A request marked ``once`` is retried only after these failures."""


def record_failure(
    request: Request,
    worker: WorkerId,
    why: Why,
    took_s: float,
    *,
    is_overdue: bool = False,
    is_silent: bool = False,
) -> None:
    """Record that the current attempt has failed. The request gets no strike if the worker may
    still answer (``is_overdue``) or its host was lost (``is_silent``)."""
    history = request.history
    placement = request.placement
    runs = request.runs

    # In a batch or beside other lanes, another request may be the cause.
    is_to_blame = not runs.was_shared and not is_silent
    is_strike = is_to_blame and why in STRIKES and not is_overdue
    is_death = why is Why.DIED and not is_silent and (is_to_blame or worker.lane > 0)
    suspicion = request.suspicion
    request.suspicion = replace(
        suspicion,
        deaths=suspicion.deaths + int(is_death),
        has_hung=suspicion.has_hung or (is_to_blame and why is Why.TIMEOUT),
        strikes=suspicion.strikes + int(is_strike),
    )
    request.history = replace(
        history,
        tried=(*_without_hedge(history.tried, worker.slot), FailedTry(worker.slot, why, took_s)),
        may_have_run=history.may_have_run or why in MAY_HAVE_RUN,
    )

    placement.must_run_alone = placement.must_run_alone or request.history.may_have_run
    placement.is_final = request.arrival.once and why not in SAFE_FOR_ONCE
    if is_silent and request.arrival.exclusive and why is Why.DIED:
        placement.is_final = True  # a worker that is cut off continues
    # After a timeout in a batch or at a task's limit, the slot's next process may succeed.
    if why in EXCLUDES_SLOT and (why is not Why.TIMEOUT or (is_to_blame and not history.overrun)):
        placement.excluded |= {worker.slot}

    if is_overdue:
        runs.overdue = (*runs.overdue, worker)
    runs.end_current()


def record_slow(request: Request, worker: WorkerId, slow_s: float) -> None:
    """Record that this worker is slow with the request, so a second one gets it, too."""
    request.runs.beside = RunningTry(worker, request.runs.started_at)
    tried = (*request.history.tried, FailedTry(worker.slot, Why.HEDGED, slow_s))
    request.history = replace(request.history, tried=tried)


def record_not_begun(request: Request, worker: WorkerId) -> None:
    """Record that a process with lanes has turned the request away, because it closes or has read
    the request too late. So the request has not blocked it, and may go to its slot again."""
    request.placement.excluded -= {worker.slot}
    request.suspicion = replace(request.suspicion, may_have_blocked=False)


def record_returned_none(
    request: Request, pools: frozenset[str], worker: WorkerId, started_at: float, *, is_done: bool
) -> None:
    """Record that the handler has run and returned None. If it never returns a value, its work
    ``is_done``, and other workers of these pools must not repeat it."""
    history = replace(request.history, may_have_run=True)
    if is_done:
        request.history = replace(history, done=Done(worker, started_at))
    else:
        slots = (*history.returned_nothing, worker.slot)
        request.history = replace(history, returned_nothing=slots)
    if is_done or request.arrival.once:
        request.placement.excluded_pools |= pools


def record_overdue_ended(request: Request, worker: WorkerId, why: Why, *, is_alone: bool) -> None:
    """Record that a worker whose attempt had timed out has ended without an answer. The request is
    blamed for its death only if the worker had no other request (``is_alone``)."""
    request.runs.overdue = tuple([other for other in request.runs.overdue if other != worker])
    if why not in STRIKES:
        return
    if is_alone:
        request.placement.excluded -= {worker.slot}  # as after any death: a new process may succeed
    if is_alone and is_late_strike(request.history, why):
        request.suspicion = replace(request.suspicion, strikes=request.suspicion.strikes + 1)
    if why is Why.DIED:
        tried = tuple([_died(one, worker.slot) for one in request.history.tried])
        request.history = replace(request.history, tried=tried)


def is_late_strike(history: History, why: Why) -> bool:
    """Return True if the end of a timed-out worker may be the request's fault: the worker died, or
    the request has exceeded the limit of its task."""
    return why is Why.DIED or history.overrun is not None


def _without_hedge(tried: tuple[FailedTry, ...], slot: str) -> list[FailedTry]:
    """Return a request's failed attempts without the entry that marks this worker as slow."""
    return [one for one in tried if one.why is not Why.HEDGED or one.worker != slot]


def _died(tried: FailedTry, slot: str) -> FailedTry:
    """Change a failed attempt's cause from timeout to death, if it was at the named worker."""
    is_its_own = tried.worker == slot and tried.why is Why.TIMEOUT
    return FailedTry(slot, Why.DIED, tried.took_s) if is_its_own else tried
