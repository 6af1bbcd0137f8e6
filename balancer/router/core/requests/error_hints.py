"""The hint that follows the text of an error: what has happened to the request, and what helps.

A hint is a list of *causes*, and each cause is taken from the request's records:

- Each error names the workers that have timed out or died, and the latest invalid reply.
- A 503 that is sent because no worker is left to try also names the pools that had no worker up,
  a handler that has returned None, and a task's ``retries`` that are used up.
- A 504 also names the workers that still ran the request, and what it has waited for.

A cause comes with advice only if following that advice can get the request answered.

Error messages name each worker by its slot.
"""

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from balancer.protocol.pool_settings import APP_ROUTE, PoolSettings
from balancer.protocol.vocabulary import AttemptFailure, FailedAttempt, Reason
from balancer.router.core.core_state import CoreState
from balancer.router.core.pools.pool import Pool
from balancer.router.core.pools.worker_states import State
from balancer.router.core.requests.error_texts import (
    LONGER_TIMEOUT,
    LONGER_TRY_TIMEOUT,
    STOP_TIMED_OUT,
    explain_empty_result,
)
from balancer.router.core.requests.request_lifecycle import Request
from balancer.router.core.requests.wait_log import WaitCause, time_waited_s
from balancer.router.core.time_limits import own_try_timeout_s
from balancer.system.text.error_words import (
    IN_THE_QUEUE,
    NO_WORKER_IS_UP,
    SENT_ONCE,
    STARTING_OR_DOWN,
    TRY_TIMEOUT,
)

WAIT_SHARE_TO_NAME = 0.1
"""A 504 names a wait that has taken more than this share of the request's time. It always names the
wait in which the time has run out."""


class Cause(NamedTuple):
    """One thing that has happened to a request, and what its sender can do about it."""

    event: str
    advice: str = ""


def explain_refusal(
    request: Request, reason: Reason, core: CoreState, now: float, detail: str = ""
) -> str:
    """Return the hint for a request that is refused now, or an empty string.

    Call this before the request's running attempts are recorded as timeouts. ``detail`` is given if
    the caller knows a cause that the records lack.
    """
    if reason is Reason.DEADLINE:
        return _as_text(_missed_deadline(request, core, now))
    if reason is Reason.EXHAUSTED and not detail:
        return _as_text(_no_worker_left(request, core))
    first = Cause(STOP_TIMED_OUT if reason is Reason.DRAINING else detail)
    return _as_text([first, *_faults(request, request.history.tried, core)])


def _as_text(causes: Sequence[Cause]) -> str:
    """Join the causes. Advice that several of them share stands only after the last of them."""
    parts = []
    for place, (event, advice) in enumerate(causes):
        comes_later = any(later.advice == advice for later in causes[place + 1 :])
        parts.append(f"{event}: {advice}" if advice and not comes_later else event)
    return "; ".join(filter(None, parts))


def _names(slots: Sequence[str]) -> str:
    """Return "a", "a and b" or "a, b and c"."""
    return " and ".join(filter(None, [", ".join(slots[:-1]), slots[-1]]))


def _slots_with(failure: AttemptFailure, tried: Iterable[FailedAttempt]) -> list[str]:
    return list(dict.fromkeys(one.worker for one in tried if one.why is failure))


# --- what went wrong in the attempts --------------------------------------------------------------


def _faults(request: Request, tried: Sequence[FailedAttempt], core: CoreState) -> list[Cause]:
    """Return the causes for the timeouts and worker deaths among the attempts in ``tried``. Also
    include an invalid reply, a kill at the memory limit, and a worker that could not receive the
    request, if the request's history has any of these."""
    history = request.history
    causes = _timeouts(request, _slots_with(AttemptFailure.TIMEOUT, tried), core)
    slot, why = history.invalid_reply
    if why:
        causes.append(Cause(f"the reply of {slot} is invalid: {why}"))
    causes += _deaths(one for one in tried if one.worker != history.over_memory)
    if history.over_memory:
        limit = "its memory limit (--memory-limit, memory_limit=)"
        causes.append(Cause(f"{history.over_memory} was killed because it exceeded {limit}"))
    slot, why = history.not_received
    if why:
        causes.append(Cause(f"{slot} cannot receive the request: {why}"))
    return causes


def _deaths(tried: Iterable[FailedAttempt]) -> list[Cause]:
    """Return a cause for each way in which workers have died in these attempts."""
    slots_by_end: dict[str, dict[str, None]] = {}
    for one in tried:
        if one.why is AttemptFailure.DIED:
            slots_by_end.setdefault(f" ({one.exit.how})" if one.exit else "", {})[one.worker] = None
    causes = []
    for end, slots in slots_by_end.items():
        they = "it" if len(slots) == 1 else "they"
        causes.append(Cause(f"{_names([*slots])} died while {they} had the request{end}"))
    return causes


def _timeouts(request: Request, slots: Sequence[str], core: CoreState) -> list[Cause]:
    """Return the causes for the workers in these slots, whose attempts have timed out."""
    history = request.history
    overrun = history.overrun
    slots_by_advice: dict[str, list[str]] = {}
    for slot in slots:
        if overrun is not None and slot in overrun.slots:
            continue
        # A worker that has declined after its timeout would also decline with more time.
        advice = "" if slot in history.declined_late else _fix_for_timeout(request, slot, core)
        slots_by_advice.setdefault(advice, []).append(slot)
    causes = [
        Cause(f"{_names(slow)} took longer than {TRY_TIMEOUT}", advice)
        for advice, slow in slots_by_advice.items()
    ]
    if overrun is not None:
        limit = f"@task({TRY_TIMEOUT}={overrun.task_timeout_s:g})"
        advice = (
            "raise that limit, or see the log for the line of code that the function was running"
        )
        causes.append(Cause(f"{_names(overrun.slots)} took longer than {limit}", advice))
    return causes


def _fix_for_timeout(request: Request, slot: str, core: CoreState) -> str:
    """Return the advice for a request that has exceeded ``try_timeout`` in this slot. It says which
    setting to raise: the call's own ``try_timeout``, or the limit of the slot's pool."""
    pool = _pool_of(slot, core)
    if own_try_timeout_s(request.arrival, core.limits if pool is None else pool.limits):
        return LONGER_TRY_TIMEOUT
    return (PoolSettings() if pool is None else pool.settings).fix_for_long_jobs


def _pool_of(slot: str, core: CoreState) -> Pool | None:
    """Return the pool of the slot, unless the slot has been removed."""
    return next((pool for pool in core.pools if slot in pool.workers), None)


# --- a 503 because no worker is left to try -------------------------------------------------------


def _no_worker_left(request: Request, core: CoreState) -> list[Cause]:
    tried = request.history.tried
    if not request.placement.is_final:
        causes = [*_faults(request, tried, core), *_unasked_pools(request), *_none_results(request)]
        if (retries := request.history.used_retries) is not None:
            causes.append(Cause(f"@task(retries={retries}) allows no further run"))
        return causes
    if request.arrival.once:
        return [Cause(SENT_ONCE), *_faults(request, tried, core), *_none_results(request)]
    cut_off = (
        f"{tried[-1].worker} did not answer and may still run the request; the request must not "
        "run twice at once, so it was not sent to another worker"
    )
    return [*_faults(request, tried[:-1], core), Cause(cut_off)]


def _unasked_pools(request: Request) -> list[Cause]:
    """Name the pools that were skipped because none of their workers was up."""
    asked = {one.worker for one in request.history.tried}
    pools = request.placement.pools_left()
    skipped = [pool.name for pool in pools if not pool.serving and asked.isdisjoint(pool.workers)]
    if not skipped or len(request.placement.pools) == 1:
        return []
    return [Cause(f"no worker of {_names(skipped)} is up", "see the log")]


def _none_results(request: Request) -> list[Cause]:
    """Name the last handler that has returned None.

    By default, a handler that returns None declines the request, and the next worker is asked. The
    hint can advise ``--on-empty answer``, which makes None a result and so switches that failover
    off. This advice is given only if every pool has declined. Otherwise a pool that has failed
    might have had the real answer.
    """
    history = request.history
    if not history.returned_nothing:
        return []
    slot = history.returned_nothing[-1]
    declined = {*_slots_with(AttemptFailure.EMPTY, history.tried), *history.declined_late}
    if any(declined.isdisjoint(pool.workers) for pool in request.placement.pools_left()):
        return [Cause(f"{slot} returned None or an empty text")]
    return [Cause(explain_empty_result(slot))]


# --- a 504 ----------------------------------------------------------------------------------------


def _missed_deadline(request: Request, core: CoreState, now: float) -> list[Cause]:
    busy = [one.slot for one in request.runs.at_work()]
    causes = _faults(request, request.history.tried, core)
    waits = _waits(request, now)
    if busy:
        # If the request spent much of its time waiting, the job itself may be quick enough. So give
        # no advice about slow jobs then.
        advice = "" if waits else _fix_for_slow_job(request, busy[0], core)
        were = "was" if len(busy) == 1 else "were"
        causes.append(Cause(f"{_names(busy)} {were} busy with the request", advice))
    elif not waits:
        causes.append(
            Cause("too little time was left to send the request to a worker", LONGER_TIMEOUT)
        )
    causes += waits
    if _has_longest_timeout(request, core):
        max_s = core.limits.deadline_max_s
        causes.append(Cause(f"no call gets more time than deadline_max, which is {max_s:g} s"))
    return causes


def _waits(request: Request, now: float) -> list[Cause]:
    """Return the waits that have used up a request's time."""
    # Count only the waits since the request's timeout began. For a job of ``map``, the timeout
    # begins when a worker starts on the job, and not when the job arrives.
    since = request.deadline - request.timeout_s
    causes = []
    for cause in WaitCause:
        waited_s = time_waited_s(request.wait_log, cause, since, now)
        least_s = 0.0 if cause is request.wait_cause else WAIT_SHARE_TO_NAME * request.timeout_s
        if waited_s > least_s:
            causes.append(_explain_wait(request, cause, waited_s))
    return causes


def _explain_wait(request: Request, cause: WaitCause, waited_s: float) -> Cause:
    waited = f"it waited {waited_s:.{1 if waited_s >= 0.1 else 3}f} s"
    if cause is WaitCause.BUSY_WORKERS and _is_behind_overdue_workers(request):
        behind = "behind workers that still run requests which have timed out"
        return Cause(f"{waited} {IN_THE_QUEUE}, {behind}", f"see the log, or {LONGER_TIMEOUT}")
    affinity = request.placement.affinity
    if cause is WaitCause.BUSY_WORKERS and affinity is not None and affinity.may_wait:
        advice = f"set sticky_wait if any worker can answer, or {LONGER_TIMEOUT}"
        return Cause(f"{waited} {IN_THE_QUEUE}, for the worker of its session key", advice)
    if cause is WaitCause.BUSY_WORKERS:
        return Cause(f"{waited} {IN_THE_QUEUE}", f"add workers, or {LONGER_TIMEOUT}")
    if cause is WaitCause.RETRY_DELAY:
        return Cause(f"{waited} because the handler asked for a later attempt", LONGER_TIMEOUT)
    advice = f"see the log, or {LONGER_TIMEOUT}"
    if cause is WaitCause.SUSPECTED:
        return Cause(f"{waited} until the pool could spare a worker for it", advice)
    if cause is WaitCause.RUN_ENDING:
        return Cause(f"{waited} for its last run to end", advice)
    if cause is request.wait_cause and not request.runs.attempts:
        return Cause(NO_WORKER_IS_UP, f"all are {STARTING_OR_DOWN}; {advice}")
    return Cause(f"{waited} for a worker that was {STARTING_OR_DOWN}", advice)


def _is_behind_overdue_workers(request: Request) -> bool:
    """Return True if at least half of what the request's workers run is overdue. More workers would
    then only take more of such requests.

    In a pool that is merely overloaded, a quick job may miss its deadline because it began late. So
    an attempt that has only missed its deadline counts if it did so before this request arrived.
    """
    pools = request.placement.pools_left()
    if not any(pool.unavailable[State.OVERDUE] or pool.has_lanes for pool in pools):
        return False
    workers = [one for pool in pools for one in pool.workers.values()]
    running = [one.assignment for worker in workers for one in worker.at_work() if one.assignment]
    overdue = [
        one
        for one in running
        if one.has_timed_out and request.id not in one.requests
        if one.times_out_at < one.limits.deadline or one.times_out_at <= request.arrived_at
    ]
    return bool(overdue) and 2 * len(overdue) >= len(running)


def _fix_for_slow_job(request: Request, slot: str, core: CoreState) -> str:
    """Return the advice for a request that still ran in this slot at its deadline.

    A call without a timeout of its own gets the cluster's deadline, and that deadline grows with
    ``try_timeout``. So does ``deadline_max``. Any other call needs a longer timeout.
    """
    pool = _pool_of(slot, core)
    limits = core.limits if pool is None else pool.limits
    if own_try_timeout_s(request.arrival, limits):
        return LONGER_TIMEOUT
    if limits.has_default_limit and not request.history.tried:
        # A request for a web application cannot name a timeout.
        fix = "raise --deadline" if request.arrival.route == APP_ROUTE else LONGER_TIMEOUT
        return f"{fix}, or if it hangs, set a shorter {TRY_TIMEOUT} for a failover"
    has_cluster_limit = request.arrival.timeout_s is None or _has_longest_timeout(request, core)
    if has_cluster_limit and limits.try_timeout_s < request.timeout_s:
        return _fix_for_timeout(request, slot, core)
    return LONGER_TIMEOUT


def _has_longest_timeout(request: Request, core: CoreState) -> bool:
    return request.timeout_s >= core.limits.deadline_max_s - 0.001
