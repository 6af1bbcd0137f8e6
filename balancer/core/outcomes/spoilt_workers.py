"""Find the workers whose handlers keep failing where others succeed, and have them replaced.

Errors in a row may also come from bad requests. So a worker on probation lets one request pass and
gets the next as a test, then lets two pass, and so on. Its first success ends the probation.

- Probation begins after three errors in a row. Status 400 is no error of the worker, and a batch
  counts once.
- After six failed tests, the worker is replaced. A test counts a third if other requests of its
  round failed, and not at all if most did.
- If the new process fails in the same way before its first success, it stays, and is ejected with a
  backoff. So is a broken worker that the cluster has not started.
- While the others mostly succeed, the worker is ejected between its tests. That lasts for at most
  ``ejection`` for each request of the round, and at most half of a waiting request's time left.
- If such a pause proves needless, the next takes three more errors, until the pool has had 50
  successes in a row.
"""

from collections.abc import Sequence

from balancer.core.core_state import CoreState
from balancer.core.events import EjectionEnded, Outcome, Readmitted, Spoilt, WorkerReply
from balancer.core.pools.error_streak import PROBATION_FROM, ErrorStreak
from balancer.core.pools.pool import Member, Pool
from balancer.core.pools.session_affinity import prefers
from balancer.core.pools.worker_ejection import doubled_ejection_s, eject
from balancer.core.pools.worker_states import IN_ROTATION, LEAVING, Signal, State
from balancer.core.requests.request_lifecycle import Request

CALM_SUCCESSES = 50
"""After so many successes in a row, a pool forgets its needless pauses."""

# Used for every request. Until Python 3.12 an enum member's look-up costs ten times a name's.
_ANSWER = Outcome.ANSWER


class SpoiltWorkers:
    """Keeps the probation of workers whose handlers raise, and pauses or replaces them."""

    def __init__(self, core: CoreState) -> None:
        self._core = core
        self.has_readmitted = False
        """True if a pause has ended early, so that waiting requests may belong elsewhere."""

    def judge(self, member: Member, replies: Sequence[WorkerReply], now: float) -> None:
        """Count a worker's replies as one success, as one error, or not at all."""
        pool = member.pool
        is_calm = not (pool.streaks or pool.needless_pauses or pool.replaced_slots)
        if is_calm and _is_success(replies[0]):
            return  # there is no error for a success to make up for
        if self._core.limits.ejection_s is None or member.state in LEAVING:
            return
        if any(map(_is_success, replies)):
            _record_success(member)
        elif any(one.outcome is Outcome.ANSWER and one.status >= 500 for one in replies):
            self._record_error(member, now)

    def record_attempt(self, request: Request, chosen: Member) -> None:
        """Count a request that passes the workers on probation. Another one's test does not. After
        an error in one of a worker's own sessions, the sessions of other workers do not either."""
        streaks = chosen.pool.streaks
        affinity = request.placement.affinity
        homes = [member for member in streaks if affinity and prefers(affinity, member)]
        for member, streak in streaks.items():
            is_foreign = affinity and streak.has_own_session and member not in homes
            if member is chosen:
                streak.key_hash = affinity.key_hash if affinity else None
                streak.has_own_session = member in homes
            elif streak.passes_left and not (member.held or is_foreign or _is_tested(chosen)):
                streak.passes_left -= 1
                streak.may_pause = True
                if not streak.passes_left and _is_paused(member):
                    self.readmit(member)

    def shorten_pauses(self, pool: Pool, waiting: Sequence[Request], now: float) -> None:
        """End the pool's pauses before these requests have used half of their remaining time."""
        ends_at = (now + min([request.deadline for request in waiting])) / 2
        for member in filter(_is_paused, pool.streaks):
            if member.alarm is not None and ends_at < member.alarm.when:
                self._core.timers.cancel(member.alarm)
                member.alarm = self._core.timers.set(ends_at, EjectionEnded(member.worker, True))

    def _record_error(self, member: Member, now: float) -> None:
        pool = member.pool
        pool.successes_in_row = 0
        streak = pool.streaks.setdefault(member, ErrorStreak())
        for other, its_streak in pool.streaks.items():
            if other is not member and not streak.is_test_due:
                its_streak.round_errors += 1
                if not streak.is_on_probation:  # else two spoilt workers would excuse each other
                    self._excuse(other, its_streak)
        was_spoilt = streak.is_spoilt
        streak.record_error()
        if streak.is_spoilt and not was_spoilt:
            is_repeat = member.slot in pool.replaced_slots
            self._core.actions.append(
                Spoilt(member.worker, streak.length, member.is_ours, is_repeat)
            )
            if member.is_ours and not is_repeat:
                pool.replaced_slots.add(member.slot)
                streak.is_replaced = True
        if member.state is State.IDLE and pool.serving > 1:
            self._eject(member, streak, now)

    def _excuse(self, member: Member, streak: ErrorStreak) -> None:
        """Count another worker's error. If most of their requests fail, a pause helps nobody."""
        streak.others_lead -= 1
        if streak.others_lead < 0:
            streak.lone_errors = 0
            if _is_paused(member):
                member.pool.needless_pauses += 1
                self.readmit(member)

    def _eject(self, member: Member, streak: ErrorStreak, now: float) -> None:
        """Keep a failing worker from taking the requests that wait for the others."""
        limits = self._core.limits
        pool = member.pool
        pause_from = PROBATION_FROM * (1 + pool.needless_pauses)
        assert limits.ejection_s is not None
        if streak.is_replaced:
            duration_s = limits.ejection_max_s  # its successor ends that
        elif streak.is_spoilt:
            duration_s = doubled_ejection_s(streak.ejections, limits)
            streak.ejections += 1
        elif streak.may_pause and streak.lone_errors >= pause_from and _has_healthy_worker(pool):
            duration_s = min(limits.ejection_s * streak.passes_left, limits.ejection_max_s)
            streak.may_pause = False
            streak.was_paused = True
        else:
            return
        eject(self._core, member, duration_s, now, after_errors=True)

    def readmit(self, member: Member) -> None:
        """End the ejection of a worker before its time."""
        self._core.timers.cancel(member.alarm)
        member.alarm = None
        self._core.pools.move(member, Signal.READMITTED)
        self._core.actions.append(Readmitted(member.worker, after_errors=True))
        self.has_readmitted = True


def _record_success(member: Member) -> None:
    pool = member.pool
    streak = pool.streaks.pop(member, None)
    if streak is not None and streak.was_paused:
        pool.needless_pauses += 1
    for other in pool.streaks.values():
        other.round_successes += 1
        other.others_lead += 1
    pool.replaced_slots.discard(member.slot)
    pool.successes_in_row += 1
    if pool.successes_in_row >= CALM_SUCCESSES:
        pool.needless_pauses = 0


def _is_success(reply: WorkerReply) -> bool:
    return (reply.outcome is _ANSWER and reply.status < 400) or reply.outcome is Outcome.DONE


def _has_healthy_worker(pool: Pool) -> bool:
    """Return True if a worker in rotation has not failed its latest request."""
    return pool.serving > len([one for one in pool.streaks if one.state in IN_ROTATION])


def _is_tested(member: Member) -> bool:
    streak = member.pool.streaks.get(member)
    return streak is not None and streak.is_test_due


def _is_paused(member: Member) -> bool:
    """Return True if a worker with errors is ejected only to let requests pass."""
    is_ejected = member.state is State.EJECTED and not member.bad_tries
    return is_ejected and not member.pool.streaks[member].is_spoilt
