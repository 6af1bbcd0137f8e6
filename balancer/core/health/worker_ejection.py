"""Decide which workers are ejected: they get no requests for a while, after bad replies.

A worker is judged by its latest attempts. Each good reply clears its record, and a new process
starts with a clean one.

In a lane only the task is cancelled, so a process in which every request hangs would stay. It is
replaced when three attempts have reached their *end*, with no answer since the first of them began.
"""

from balancer.core.core_state import CoreState
from balancer.core.default_limits import Limits
from balancer.core.events import Ejected, EjectionEnded, Outcome, Spoilt
from balancer.core.pools.pool import Member
from balancer.core.pools.worker_states import Signal, State
from balancer.core.time_limits import Terms

_GOOD = {Outcome.ANSWER, Outcome.EMPTY, Outcome.NOTHING, Outcome.DONE}
_EJECTIONS_COUNTED_MAX = 16


def update_record(member: Member, outcomes: set[Outcome], now: float, *, is_late: bool) -> None:
    """Count an invalid reply against the worker. A valid reply resets the count. A late reply of
    a plain worker does neither, because its attempt was judged at the timeout."""
    is_late = is_late and member.lanes is None
    if Outcome.GARBLED in outcomes and not is_late:
        member.bad_tries += 1
    elif outcomes & _GOOD and not is_late:
        member.bad_tries = 0
        member.ejections = 0
        if member.lanes is not None:
            member.lanes.answered_at = now


def record_end(core: CoreState, holder: Member, terms: Terms) -> None:
    """Count the end of an attempt in a lane against the process, unless the call shortened it."""
    member = holder.process
    usual_s = min(terms.limits.try_timeout_s, terms.task_timeout_s)
    is_shortened = (terms.own_try_timeout_s or usual_s) < usual_s
    if member.lanes is None or member.lanes.is_blocked or is_shortened:
        return
    if member.lanes.answered_at > terms.started_at or core.limits.ejection_s is None:
        return
    member.bad_tries += 1
    if member.bad_tries == core.limits.ejection_tries and member.state is not State.DRAINING:
        # The supervisor of a worker on another machine starts a new process only after a kill.
        if must_kill := member.can_be_killed and not member.is_ours:
            member.lanes.kept = member.lanes.kept or holder
        worker, hangs, is_ours = member.worker, member.bad_tries, member.is_ours
        core.actions.append(Spoilt(worker, hangs, is_ours, has_hung=True, will_be_killed=must_kill))


def eject_if_bad(core: CoreState, member: Member, now: float) -> None:
    """Eject a worker that has failed too many attempts in a row, if its pool can spare it."""
    limits = core.limits
    is_bad = member.bad_tries >= limits.ejection_tries
    if is_bad and limits.ejection_s is not None and may_eject(member):
        duration_s = doubled_s(limits.ejection_s, member.ejections, limits)
        member.ejections += 1
        eject(core, member, duration_s, now)


def doubled_s(first_s: float, ejections: int, limits: Limits) -> float:
    """Return for how long a failing worker gets no requests. Each earlier pause doubles that."""
    factor: int = 2 ** min(ejections, _EJECTIONS_COUNTED_MAX)
    return min(limits.ejection_max_s, first_s * factor)


def eject(
    core: CoreState, member: Member, duration_s: float, now: float, *, after_errors: bool = False
) -> None:
    """Give a failing worker no requests for ``duration_s``, and report that."""
    member.alarm = core.timers.set(now + duration_s, EjectionEnded(member.worker, after_errors))
    core.pools.move(member, Signal.EJECTED)
    core.actions.append(Ejected(member.worker, duration_s, after_errors))


def may_eject(member: Member) -> bool:
    """Return True if the pool can spare this failing worker for a while. At most half of a pool is
    paused, and never its last usable worker."""
    pool = member.pool
    return (
        member.state is State.IDLE
        and pool.serving > 1
        and 2 * (pool.ejected + 1) <= len(pool.members)
    )
