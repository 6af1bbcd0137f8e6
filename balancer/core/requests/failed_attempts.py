"""Record an attempt that brought no answer, and what that means for the request's next one.

Each failure settles three questions: whether the request may have run, whether it is to blame for
the failure, and which workers may still get it. Nothing here changes the request's phase.
"""

from dataclasses import replace

from balancer.core.events import AttemptFailure, FailedAttempt, WorkerId
from balancer.core.requests.request_lifecycle import Request
from balancer.core.requests.request_parts import Done, History, RunningAttempt

MAY_HAVE_RUN = {AttemptFailure.GARBLED, AttemptFailure.TIMEOUT, AttemptFailure.DIED}
STRIKES = {AttemptFailure.TIMEOUT, AttemptFailure.DIED}
"""Failures that the request itself may have caused."""
EXCLUDES_SLOT = {AttemptFailure.EMPTY, AttemptFailure.GARBLED, AttemptFailure.TIMEOUT}
"""After these failures the slot would only fail again. After a death, its new process may not."""
SAFE_FOR_ONCE = {AttemptFailure.UNDELIVERED, AttemptFailure.EMPTY}
"""A request marked ``once`` is retried only after these failures."""


def record_failure(
    request: Request,
    worker_id: WorkerId,
    failure: AttemptFailure,
    took_s: float,
    *,
    is_overdue: bool = False,
    is_silent: bool = False,
) -> None:
    """Record that the current attempt has failed.

    The request is not blamed if the worker's host has stopped answering (``is_silent``). It gets no
    strike yet if the worker has timed out, but may still answer (``is_overdue``).
    """
    runs = request.runs
    _add_to_history(request, FailedAttempt(worker_id.slot, failure, took_s))
    if not is_silent:
        _blame(request, worker_id, failure, is_overdue=is_overdue)
    _narrow_placement(request, worker_id.slot, failure, is_silent=is_silent)
    if is_overdue:
        runs.overdue = (*runs.overdue, worker_id)
    runs.end_current()


def _add_to_history(request: Request, attempt: FailedAttempt) -> None:
    """Add the attempt to the list that the client gets, and note whether the request may have
    run."""
    history = request.history
    request.history = replace(
        history,
        tried=(*_without_hedge(history.tried, attempt.worker), attempt),
        may_have_run=history.may_have_run or attempt.why in MAY_HAVE_RUN,
    )


def _blame(
    request: Request, worker_id: WorkerId, failure: AttemptFailure, *, is_overdue: bool
) -> None:
    """Count a death or a timeout against the request, as far as the request may be its cause."""
    # If the worker had a batch, or requests in other lanes, any of these may be the cause. A death
    # in a lane is still counted, because repeated deaths begin the search for the guilty request.
    is_to_blame = not request.runs.was_shared
    is_strike = is_to_blame and failure in STRIKES and not is_overdue
    is_death = failure is AttemptFailure.DIED and (is_to_blame or worker_id.lane > 0)
    suspicion = request.suspicion
    request.suspicion = replace(
        suspicion,
        deaths=suspicion.deaths + int(is_death),
        has_hung=suspicion.has_hung or (is_to_blame and failure is AttemptFailure.TIMEOUT),
        strikes=suspicion.strikes + int(is_strike),
    )


def _narrow_placement(
    request: Request, slot: str, failure: AttemptFailure, *, is_silent: bool
) -> None:
    """Settle which workers may still get the request after it has failed in this slot."""
    placement = request.placement
    placement.must_run_alone = placement.must_run_alone or request.history.may_have_run
    placement.is_final = request.arrival.once and failure not in SAFE_FOR_ONCE
    # A worker whose host is cut off may go on running the request. An exclusive request must never
    # run twice at once, so it gets no further attempt.
    if is_silent and request.arrival.exclusive and failure is AttemptFailure.DIED:
        placement.is_final = True
    # After a timeout the request normally avoids the slot. It does not if another request may have
    # caused the timeout, or if the limit of a task has ended the process: the slot's next process
    # may then succeed.
    may_succeed_later = request.runs.was_shared or is_silent or bool(request.history.overrun)
    if failure in EXCLUDES_SLOT and not (failure is AttemptFailure.TIMEOUT and may_succeed_later):
        placement.excluded |= {slot}


def record_slow(request: Request, worker_id: WorkerId, slow_s: float) -> None:
    """Record that this worker is slow with the request, so a second one gets it, too."""
    request.runs.other_attempt = RunningAttempt(worker_id, request.runs.started_at)
    tried = (*request.history.tried, FailedAttempt(worker_id.slot, AttemptFailure.HEDGED, slow_s))
    request.history = replace(request.history, tried=tried)


def record_not_begun(request: Request, worker_id: WorkerId) -> None:
    """Record that a process with lanes has turned the request away, because it closes or has read
    the request too late. So the request has not blocked it, and may go to its slot again."""
    request.placement.excluded -= {worker_id.slot}
    request.suspicion = replace(request.suspicion, may_have_blocked=False)


def record_returned_none(
    request: Request,
    pools: frozenset[str],
    worker_id: WorkerId,
    started_at: float,
    *,
    is_done: bool,
) -> None:
    """Record that the handler has run and returned None. If it never returns a value, its work
    ``is_done``, and other workers of these pools must not repeat it."""
    history = replace(request.history, may_have_run=True)
    if is_done:
        request.history = replace(history, done=Done(worker_id, started_at))
    else:
        slots = (*history.returned_nothing, worker_id.slot)
        request.history = replace(history, returned_nothing=slots)
    if is_done or request.arrival.once:
        request.placement.excluded_pools |= pools


def record_overdue_ended(
    request: Request, worker_id: WorkerId, failure: AttemptFailure, *, is_alone: bool
) -> None:
    """Record that a worker whose attempt had timed out has ended without an answer. The request is
    blamed for its death only if the worker had no other request (``is_alone``)."""
    request.runs.overdue = tuple([other for other in request.runs.overdue if other != worker_id])
    if failure not in STRIKES:
        return
    if is_alone:
        # As after any other death, the new process of the slot may succeed.
        request.placement.excluded -= {worker_id.slot}
    if is_alone and is_late_strike(request.history, failure):
        request.suspicion = replace(request.suspicion, strikes=request.suspicion.strikes + 1)
    if failure is AttemptFailure.DIED:
        tried = tuple([_died(one, worker_id.slot) for one in request.history.tried])
        request.history = replace(request.history, tried=tried)


def is_late_strike(history: History, failure: AttemptFailure) -> bool:
    """Return True if the end of a timed-out worker may be the request's fault: the worker died, or
    the request has exceeded the limit of its task."""
    return failure is AttemptFailure.DIED or history.overrun is not None


def _without_hedge(tried: tuple[FailedAttempt, ...], slot: str) -> list[FailedAttempt]:
    """Return a request's failed attempts without the entry that marks this worker as slow."""
    return [one for one in tried if one.why is not AttemptFailure.HEDGED or one.worker != slot]


def _died(tried: FailedAttempt, slot: str) -> FailedAttempt:
    """Change a failed attempt's cause from timeout to death, if it was at the named worker."""
    is_its_own = tried.worker == slot and tried.why is AttemptFailure.TIMEOUT
    return FailedAttempt(slot, AttemptFailure.DIED, tried.took_s) if is_its_own else tried
