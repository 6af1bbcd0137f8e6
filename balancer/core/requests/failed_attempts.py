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
    """Record that the current attempt has failed. The request gets no strike if the worker may
    still answer (``is_overdue``) or its host was lost (``is_silent``)."""
    history = request.history
    placement = request.placement
    runs = request.runs

    # In a batch or beside other lanes, another request may be the cause.
    is_to_blame = not runs.was_shared and not is_silent
    is_strike = is_to_blame and failure in STRIKES and not is_overdue
    is_death = (
        failure is AttemptFailure.DIED and not is_silent and (is_to_blame or worker_id.lane > 0)
    )
    suspicion = request.suspicion
    request.suspicion = replace(
        suspicion,
        deaths=suspicion.deaths + int(is_death),
        has_hung=suspicion.has_hung or (is_to_blame and failure is AttemptFailure.TIMEOUT),
        strikes=suspicion.strikes + int(is_strike),
    )
    request.history = replace(
        history,
        tried=(
            *_without_hedge(history.tried, worker_id.slot),
            FailedAttempt(worker_id.slot, failure, took_s),
        ),
        may_have_run=history.may_have_run or failure in MAY_HAVE_RUN,
    )

    placement.must_run_alone = placement.must_run_alone or request.history.may_have_run
    placement.is_final = request.arrival.once and failure not in SAFE_FOR_ONCE
    if is_silent and request.arrival.exclusive and failure is AttemptFailure.DIED:
        placement.is_final = True  # a worker that is cut off continues
    # After a timeout in a batch or at a task's limit, the slot's next process may succeed.
    if failure in EXCLUDES_SLOT and (
        failure is not AttemptFailure.TIMEOUT or (is_to_blame and not history.overrun)
    ):
        placement.excluded |= {worker_id.slot}

    if is_overdue:
        runs.overdue = (*runs.overdue, worker_id)
    runs.end_current()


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
