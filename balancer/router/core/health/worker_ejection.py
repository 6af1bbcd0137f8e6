"""Decide which workers are ejected after bad attempts in a row, and for how long.

A bad attempt is an invalid reply or a timeout. An answer or an empty reply that comes in time
resets the worker's count, and a new process starts with a count of zero.

If one request hangs in a process with lanes, only that request is cancelled, so a process in which
every request hangs would never be killed. Such a process is replaced when three attempts have been
cancelled for taking too long, and the process has given no valid reply since the first of them
began.
"""

from balancer.protocol.default_limits import Limits
from balancer.protocol.vocabulary import Outcome
from balancer.router.core.actions import Ejected, WorkerFailing
from balancer.router.core.core_state import CoreState
from balancer.router.core.pools.pool import Worker
from balancer.router.core.pools.worker_states import Signal, State
from balancer.router.core.time_limits import AttemptLimits, limit_at
from balancer.router.core.timer_events import EjectionEnded

_GOOD = {Outcome.ANSWER, Outcome.EMPTY, Outcome.NOTHING, Outcome.DONE}
_EJECTIONS_COUNTED_MAX = 16


def update_record(worker: Worker, outcomes: set[Outcome], now: float, *, is_late: bool) -> None:
    """Count an invalid reply against the worker, or reset the count after a reply in ``_GOOD``.

    A reply that comes after its attempt has timed out (``is_late``) does neither. This
    exception does not apply to a process with lanes.
    """
    is_late = is_late and worker.lanes is None
    if Outcome.GARBLED in outcomes and not is_late:
        worker.bad_attempts += 1
    elif outcomes & _GOOD and not is_late:
        worker.bad_attempts = 0
        worker.ejections = 0
        if worker.lanes is not None:
            worker.lanes.answered_at = now


def count_timeout(worker: Worker, limits: AttemptLimits) -> None:
    """Count a timeout against a worker that cannot be killed, unless the attempt had less time than
    the pool's ``try_timeout``."""
    if limit_at(limits) >= limits.started_at + limits.configured.try_timeout_s:
        worker.bad_attempts += 1


def record_end(core: CoreState, worker_or_lane: Worker, limits: AttemptLimits) -> None:
    """Record that an attempt in a lane has reached its limit, and count that against the lane's
    process. After several such attempts in a row, have the process replaced. Do nothing for a
    worker without lanes.

    The attempt is not counted if the client has shortened its time, if the event loop is blocked,
    if ejection is off, or if the process has given a valid reply since the attempt began.
    """
    worker = worker_or_lane.process
    usual_s = min(limits.configured.try_timeout_s, limits.task_timeout_s)
    is_shortened = (limits.own_try_timeout_s or usual_s) < usual_s
    if worker.lanes is None or worker.lanes.is_blocked or is_shortened:
        return
    if worker.lanes.answered_at > limits.started_at or core.limits.ejection_s is None:
        return
    worker.bad_attempts += 1
    if worker.bad_attempts == core.limits.ejection_tries and worker.state is not State.DRAINING:
        # The supervisor of a worker on another machine starts a new process only after a kill. So
        # the lane is kept occupied as if it ignored its cancellation, which gets the process killed
        # once its other requests have ended.
        if must_kill := worker.can_be_killed and not worker.is_ours:
            worker.lanes.kept = worker.lanes.kept or worker_or_lane
        failing = WorkerFailing(
            worker.id, worker.bad_attempts, worker.is_ours, has_hung=True, is_supervised=must_kill
        )
        core.actions.append(failing)


def eject_if_bad(core: CoreState, worker: Worker, now: float) -> None:
    """Eject a worker that has failed too many attempts in a row, if its pool can spare it."""
    limits = core.limits
    is_bad = worker.bad_attempts >= limits.ejection_tries
    if is_bad and limits.ejection_s is not None and may_eject(worker):
        duration_s = doubled_s(limits.ejection_s, worker.ejections, limits)
        worker.ejections += 1
        eject(core, worker, duration_s, now)


def doubled_s(first_s: float, ejections: int, limits: Limits) -> float:
    """Return how long an ejection lasts: ``first_s``, doubled for each of the earlier
    ``ejections``, and at most ``ejection_max_s``."""
    factor: int = 2 ** min(ejections, _EJECTIONS_COUNTED_MAX)
    return min(limits.ejection_max_s, first_s * factor)


def eject(
    core: CoreState, worker: Worker, duration_s: float, now: float, *, after_errors: bool = False
) -> None:
    """Give a worker no requests for ``duration_s``, and report that."""
    worker.timer = core.timers.set(now + duration_s, EjectionEnded(worker.id, after_errors))
    core.pools.move(worker, Signal.EJECTED)
    core.actions.append(Ejected(worker.id, duration_s, after_errors))


def may_eject(worker: Worker) -> bool:
    """Return True if the worker is idle, and its pool can do without it for a while. Bad attempts
    never get more than half of a pool's workers ejected, nor its last usable worker."""
    pool = worker.pool
    return (
        worker.state is State.IDLE
        and pool.serving > 1
        and 2 * (len(pool.unavailable[State.EJECTED]) + 1) <= len(pool.workers)
    )
