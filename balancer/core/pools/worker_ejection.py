"""Decide which workers are taken out of rotation for a while, because their replies are bad.

A worker is judged by its latest attempts. Each good reply clears its record, and a new process
starts with a clean one.
"""

from balancer.core.events import Ejected, EjectionEnded, Outcome
from balancer.core.limits import Limits
from balancer.core.pools.pool import Member, Pools
from balancer.core.pools.worker_states import Signal, State
from balancer.core.timers import Deadlines

_GOOD = {Outcome.ANSWER, Outcome.EMPTY, Outcome.NOTHING, Outcome.DONE}
_EJECTIONS_COUNTED_MAX = 16


def update_record(member: Member, outcomes: set[Outcome], *, is_late: bool) -> None:
    """Count an invalid reply against the worker. A valid reply resets the count."""
    if Outcome.GARBLED in outcomes and not is_late:
        member.bad_tries += 1
    elif outcomes & _GOOD and not is_late:
        member.bad_tries = member.ejections = 0


def ejection_s(member: Member, limits: Limits) -> float | None:
    """Return for how long to eject the worker, or None if it stays."""
    is_bad = member.bad_tries >= limits.ejection_tries
    if limits.ejection_s is None or not is_bad or not may_eject(member):
        return None
    return doubled_ejection_s(member.ejections, limits)


def doubled_ejection_s(ejections: int, limits: Limits) -> float:
    """Return the duration of an ejection after so many others. It doubles each time."""
    assert limits.ejection_s is not None
    factor: int = 2 ** min(ejections, _EJECTIONS_COUNTED_MAX)
    return min(limits.ejection_max_s, limits.ejection_s * factor)


def eject(
    member: Member,
    duration_s: float,
    pools: Pools,
    deadlines: Deadlines,
    now: float,
    after_errors: bool = False,
) -> Ejected:
    """Take the idle worker out of rotation, and return the action that reports it."""
    ended = EjectionEnded(member.worker, after_errors)
    member.alarm = deadlines.set(now + duration_s, ended)
    pools.move(member, Signal.EJECTED)
    return Ejected(member.worker, duration_s, after_errors)


def may_eject(member: Member) -> bool:
    """Return True if the pool can do without this worker. At most half of a pool is ejected, and
    never the last worker in rotation."""
    pool = member.pool
    return (
        member.state is State.IDLE
        and pool.serving > 1
        and 2 * (pool.ejected + 1) <= len(pool.members)
    )
