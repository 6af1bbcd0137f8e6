"""Record an attempt that brought no answer, and what that means for the request's next one.

Each failure settles three questions: whether the request may have run, whether it is to blame for
the failure, and which workers may still get it. Nothing here changes the request's phase.
"""

from collections.abc import Sequence
from dataclasses import replace

from balancer.protocol.vocabulary import (
    TRIED_MAX,
    AttemptFailure,
    Exit,
    FailedAttempt,
    Outcome,
    WorkerId,
    WorkerReply,
)
from balancer.router.core.requests.request_lifecycle import Request
from balancer.router.core.requests.request_parts import Done, RunningAttempt

_NIL = b"\xc0"
"""None in msgpack."""
_EMPTY_BYTES_MAX = 2
"""The size of the longest empty result in msgpack, which is ``b""``."""
MAY_HAVE_RUN = {AttemptFailure.GARBLED, AttemptFailure.TIMEOUT, AttemptFailure.DIED}
"""The failures after which the handler may have done some or all of the request's work."""
STRIKES = {AttemptFailure.TIMEOUT, AttemptFailure.DIED}
"""The failures that the request itself may have caused, and for which it can get a strike."""
EXCLUDES_SLOT = {AttemptFailure.EMPTY, AttemptFailure.GARBLED, AttemptFailure.TIMEOUT}
"""The failures after which the request is normally not sent to the same slot again, because it
would only fail there again. A death is not among them: the slot's new process may succeed. For
repeated deaths, see ``containment.py``."""
SAFE_FOR_ONCE = {AttemptFailure.UNDELIVERED, AttemptFailure.EMPTY}
"""The only failures after which a request marked ``once`` gets another attempt."""


def record_failure(
    request: Request,
    worker_id: WorkerId,
    failure: AttemptFailure,
    took_s: float,
    *,
    is_silent: bool = False,
    exit: Exit | None = None,
) -> None:
    """Record that the request's current attempt has failed.

    The request is not blamed if the worker's host has stopped answering (``is_silent``).
    """
    _add_to_history(request, FailedAttempt(worker_id.slot, failure, took_s, exit))
    if not is_silent:
        _blame(request, worker_id, failure)
    _narrow_placement(request, worker_id.slot, failure, is_silent=is_silent)
    request.runs.end_current()


def _add_to_history(request: Request, attempt: FailedAttempt) -> None:
    """Add the attempt to the list that the client gets, and note whether the request may have
    run."""
    history = request.history
    tried = [*_without_hedge(history.tried, attempt.worker), attempt]
    # Only ``Retry`` can recur without a limit, and each attempt reads the whole list.
    retries = [one.worker for one in tried[:-TRIED_MAX] if one.why is AttemptFailure.RETRY]
    is_repeat = len(retries) > 1 and tried[-TRIED_MAX - 1].why is AttemptFailure.RETRY
    is_dropped = is_repeat and retries[-1] in retries[:-1]
    if is_dropped:
        del tried[-TRIED_MAX - 1]
    request.history = replace(
        history,
        tried=tuple(tried),
        unlisted_retries=history.unlisted_retries + is_dropped,
        may_have_run=history.may_have_run or attempt.why in MAY_HAVE_RUN,
    )


def _blame(request: Request, worker_id: WorkerId, failure: AttemptFailure) -> None:
    """Count a death or a timeout against the request, as far as the request may be its cause."""
    # If the worker had a batch, or requests in other lanes, any of these may be the cause. A death
    # in a lane is still counted, because repeated deaths begin the search for the guilty request.
    is_to_blame = not request.runs.was_shared
    is_strike = is_to_blame and failure in STRIKES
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
    # After a timeout the request normally avoids the slot. It does not if another request or a
    # network outage may have caused the timeout. Nor does it if the process was killed for
    # exceeding ``@task(try_timeout=…)``, because the slot's next process may succeed.
    may_succeed_later = request.runs.was_shared or is_silent or bool(request.history.overrun)
    if failure in EXCLUDES_SLOT and not (failure is AttemptFailure.TIMEOUT and may_succeed_later):
        placement.excluded |= {slot}


def explain_failure(request: Request, slot: str, failure: AttemptFailure) -> str:
    """Return the details of the failure that has just happened in this slot: why the reply was
    invalid, or why the worker could not receive the request. Return an empty string for any other
    failure."""
    history = request.history
    if failure is AttemptFailure.GARBLED:
        return history.invalid_reply[1]
    is_refused = failure is AttemptFailure.UNDELIVERED and history.not_received[0] == slot
    return history.not_received[1] if is_refused else ""


def record_slow(request: Request, worker_id: WorkerId, slow_s: float) -> None:
    """Record that the request is hedged: this worker is slow with it, so a second worker gets it,
    too."""
    request.runs.other_attempt = RunningAttempt(worker_id, request.runs.started_at)
    tried = (*request.history.tried, FailedAttempt(worker_id.slot, AttemptFailure.HEDGED, slow_s))
    request.history = replace(request.history, tried=tried)


def record_not_begun(request: Request, worker_id: WorkerId) -> None:
    """Record that a process has turned the request away without running it, because the
    process is closing or has read the request too late. The request therefore cannot have blocked
    the process's event loop, and may go to the same slot again."""
    request.placement.excluded -= {worker_id.slot} - request.placement.unfit
    request.suspicion = replace(request.suspicion, may_have_blocked=False)


def record_returned_none(
    request: Request,
    pools: frozenset[str],
    worker_id: WorkerId,
    started_at: float,
    reply: WorkerReply,
) -> None:
    """Record that the handler has run the request, and that its result is empty.

    ``pools`` are the pools that would do the same work. The request avoids them from now on if its
    work is done, or if it is marked ``once``.
    """
    history = replace(request.history, may_have_run=True)
    is_done = reply.outcome is Outcome.DONE
    if is_done:
        values = (*(history.done.values if history.done else ()), bytes(reply.value))
        request.history = replace(history, done=Done(worker_id, started_at, values))
    else:
        slots = (*history.returned_nothing, worker_id.slot)
        request.history = replace(history, returned_nothing=slots)
    if is_done or request.arrival.once:
        request.placement.excluded_pools |= pools


def answer_from_empty(values: Sequence[bytes]) -> WorkerReply | None:
    """Return the answer to a request whose pools have done its work with these empty results.

    That is a chunk of a ``map`` of which only some results are empty, or else the first result that
    is not None. If several such chunks differ, each may lack results that another has, so return
    None.
    """
    chunks = {value for value in values if len(value) > _EMPTY_BYTES_MAX}
    if len(chunks) > 1:
        return None
    results = (value for value in chunks or values if value not in (b"", _NIL))
    return WorkerReply(Outcome.ANSWER, 200, next(results, _NIL))


def record_late_decline(request: Request, slot: str) -> None:
    """Record that a worker whose attempt had timed out has sent an empty reply after all."""
    history = request.history
    request.history = replace(history, declined_late=(*history.declined_late, slot))


def _without_hedge(tried: tuple[FailedAttempt, ...], slot: str) -> list[FailedAttempt]:
    """Return a request's failed attempts without the HEDGED entry of this slot. That entry only
    said that the worker was slow, and the attempt's real failure takes its place."""
    return [one for one in tried if one.why is not AttemptFailure.HEDGED or one.worker != slot]
