"""The model's time limits of an attempt, and what happens when an overdue attempt ends.

An attempt is overdue if it has timed out, and its worker may still answer.
"""

from collections.abc import Iterable, Mapping, Sequence, Set

from balancer.core import events as ev
from balancer.core.default_limits import Limits
from balancer.core.vocabulary import AttemptFailure, FailedAttempt, Outcome, RequestId, WorkerId
from tests.faults.simulation.records.records import Attempt, OpenRequest, Worker

_HOUR_S = 3600.0


class LongMemory:
    """A pool's memory of its longest request that took more than ``try_timeout``. The memory ends
    an hour after the last such request that took at least half as long."""

    def __init__(self) -> None:
        self._longest_s = 0.0
        self._ends_at = 0.0

    def note(self, took_s: float, now: float) -> None:
        longest_s = self._longest_s if now <= self._ends_at else 0.0
        if 2 * took_s >= longest_s:
            self._longest_s, self._ends_at = max(took_s, longest_s), now + _HOUR_S

    def longest_s(self, now: float) -> float:
        """Return the remembered duration, or 0 if there is none."""
        return self._longest_s if now <= self._ends_at else 0.0


def own_timeout_s(request: OpenRequest, limits: Limits) -> float | None:
    """Return the request's own ``try_timeout``, if it differs from the cluster's."""
    own_s = request.arrived.try_timeout_s
    return own_s if own_s and own_s != limits.try_timeout_s else None


def _limit_s(limits: Limits, own_s: float | None, left_s: float, longest_s: float) -> float:
    """Return how long an attempt may take if its request has ``left_s`` seconds left."""
    if own_s is not None:
        return own_s if own_s <= left_s else min(own_s, max(left_s, limits.try_timeout_s))
    if not limits.overtime or left_s <= longest_s:
        return limits.try_timeout_s
    return max(limits.try_timeout_s, min(2 * longest_s, (longest_s + left_s) / 2))


def times_out_at(request: OpenRequest, limits: Limits, memory: LongMemory, now: float) -> float:
    """Return when an attempt that begins now times out."""
    if request.arrived.exclusive:
        return request.deadline
    limit_s = _limit_s(
        limits, own_timeout_s(request, limits), request.deadline - now, memory.longest_s(now)
    )
    return min(request.deadline, now + limit_s)


def replace_at(attempt: Attempt, longest_s: float, *, is_awaited: bool) -> float:
    """Return when an overdue worker is to be replaced, or killed if no client waits for it."""
    request, limits = attempt.timed_request, attempt.limits
    timeout_s = request.deadline - request.arrived_at
    left_s = (
        request.deadline - attempt.started_at
        if is_awaited or not attempt.may_run_over
        else timeout_s
    )
    ends_at = attempt.started_at + _limit_s(
        limits, own_timeout_s(request, limits), left_s, longest_s
    )
    if attempt.is_kept:
        ends_at = attempt.started_at + max(limits.deadline_s, timeout_s)
    elif request.arrived.exclusive:
        ends_at = max(ends_at, request.deadline)
    paused_s = attempt.over_since - attempt.times_out_at if attempt.is_over else 0.0
    return ends_at + limits.hang_kill_after_s + paused_s


def last_of(requests: Iterable[OpenRequest]) -> OpenRequest:
    """Return the request with the last deadline, which sets the time limits of a batch."""
    return max(requests, key=lambda request: request.deadline)


def begin(
    requests: Sequence[OpenRequest], worker: Worker, limits: Limits, ends_at: float, now: float
) -> Attempt:
    """Return the record of a new attempt at these requests, which times out at ``ends_at``."""
    usual_s, own_s = limits.try_timeout_s, own_timeout_s(requests[0], limits)
    return Attempt(
        tuple(request.arrived.request for request in requests),
        worker.id,
        worker.pool,
        now,
        ends_at,
        last_of(requests),
        limits,
        is_full=ends_at >= now + usual_s,
        may_run_over=limits.overtime and own_s is None,
        is_kept=limits.keeps_slow_workers and own_s is None,
    )


def awaited(requests: Mapping[RequestId, OpenRequest], attempt: Attempt) -> list[OpenRequest]:
    """Return the requests that still wait for this attempt."""
    found = (requests.get(request_id) for request_id in attempt.requests)
    return [
        request
        for request in found
        if request is not None
        and attempt in (request.current_attempt, request.hedge, *request.overdue)
    ]


def note_end(
    requests: Iterable[OpenRequest], attempt: Attempt, event: ev.Event | None, strikes_max: int
) -> bool:
    """End an overdue attempt whose worker is gone or has replied. Return True if the worker died.

    A death is a strike for the request, and the slot's next process may get the request.
    """
    is_dead = isinstance(event, ev.WorkerConnected | ev.SlotRemoved) or (
        isinstance(event, ev.WorkerLost) and not event.undelivered
    )
    for request in requests:
        request.overdue.remove(attempt)
        if is_dead:
            slot = attempt.worker.slot
            is_silent = isinstance(event, ev.WorkerLost) and event.is_silent
            if not attempt.is_batch and not is_silent:  # else the request may not be the cause
                request.strikes += 1
                request.excluded_slots -= {slot}
            request.failed = [
                _as_death(one) if one.worker == slot else one for one in request.failed
            ]
        request.limit_runs(strikes_max)
    return is_dead


def _as_death(failed: FailedAttempt) -> FailedAttempt:
    if failed.why is not AttemptFailure.TIMEOUT:
        return failed
    return FailedAttempt(failed.worker, AttemptFailure.DIED, failed.took_s)


def note_in_vain(request: OpenRequest, worker: WorkerId, pools: Set[str], outcome: Outcome) -> None:
    """Note that the worker has no answer to the request. The next process of its slot would have
    none either. ``pools`` are the pools that run the worker's handler."""
    request.excluded_slots |= {worker.slot}
    if outcome in (Outcome.NOTHING, Outcome.DONE):
        request.may_have_run = True
        if outcome is Outcome.DONE:
            request.done_by = worker
            # Other copies of the handler are not waited for.
            request.overdue = [attempt for attempt in request.overdue if attempt.pool not in pools]
        if outcome is Outcome.DONE or request.arrived.once:
            request.declined_pools |= pools
