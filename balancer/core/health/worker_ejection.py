"""Decide which workers are ejected: they get no requests for a while, after bad replies.

A worker is judged by its latest attempts. Each good reply clears its record, and a new process
starts with a clean one.
"""

from balancer.core.core_state import CoreState
from balancer.core.default_limits import Limits
from balancer.core.events import Ejected, EjectionEnded, Outcome
from balancer.core.pools.pool import Member
from balancer.core.pools.worker_states import Signal, State

_GOOD = {Outcome.ANSWER, Outcome.EMPTY, Outcome.NOTHING, Outcome.DONE}
_EJECTIONS_COUNTED_MAX = 16


def update_record(member: Member, outcomes: set[Outcome], *, is_late: bool) -> None:
    """Count an invalid reply against the worker. A valid reply resets the count."""
    if Outcome.GARBLED in outcomes and not is_late:
        member.bad_tries += 1
    elif outcomes & _GOOD and not is_late:
        member.bad_tries = 0
        member.ejections = 0


def ejection_s(member: Member, limits: Limits) -> float | None:
    """Return for how long a worker with bad replies gets no requests, or None to keep using it."""
    is_bad = member.bad_tries >= limits.ejection_tries
    if limits.ejection_s is None or not is_bad or not may_eject(member):
        return None
    return doubled_s(limits.ejection_s, member.ejections, limits)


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
