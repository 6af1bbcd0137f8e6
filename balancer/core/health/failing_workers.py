"""Find the workers whose handlers keep failing where others succeed, and have them replaced.

Errors in a row may also come from bad requests, so the worker is tested first:

1. After three errors in a row it is on *probation*. Only a status of 500 or more is an error
   here, and a batch counts once. Its first success ends the probation.
2. It then lets one request pass to the others and gets the next as a test, then lets two pass, and
   so on. The rounds grow, so that bad requests in a steady rhythm do not fall on every test.
3. After six failed tests it is *spoilt*, and the action ``Spoilt`` has it replaced. A test counts a
   third if other requests of its round failed, too, and not at all if most did.

A worker that fails quickly would take all requests that wait for the busy others. So while another
worker is healthy, it is paused after each error, until its next test is due. The first pause lasts
at most 125 ms, so a few bad requests delay no good one for long. Each further one may last twice
as long, up to ``ejection``. If the others are still busy then, no request can pass, and the next
one is a test all the same. So the worker is replaced after nine errors, however long the jobs of
the others are. A long run of bad requests beside such jobs looks the same, and costs one worker.

A worker is paused only after more errors in a row than any worker of its pool has recovered from,
or after two failed tests. Otherwise mostly bad requests would keep healthy workers paused.

A spoilt worker that the cluster has not started stays, and is ejected with a backoff. So does a
replacement that fails in the same way before its first success. Without ``ejection``, none of this
happens.
"""

from collections.abc import Sequence

from balancer.core.core_state import CoreState
from balancer.core.events import Outcome, Readmitted, Spoilt, WorkerReply
from balancer.core.health.worker_ejection import doubled_s, eject
from balancer.core.pools.error_streak import CLEAN_ROUND, PROBATION_FROM, ErrorStreak
from balancer.core.pools.pool import Member, Pool
from balancer.core.pools.session_affinity import prefers
from balancer.core.pools.worker_states import IN_ROTATION, LEAVING, Signal, State
from balancer.core.requests.request_lifecycle import Request

FIRST_PAUSE_S = 0.125

# Used for every request. Until Python 3.12 an enum member's look-up costs ten times a name's.
_ANSWER = Outcome.ANSWER


class FailingWorkers:
    """Keeps the probation of workers whose handlers raise, and pauses or replaces them."""

    def __init__(self, core: CoreState) -> None:
        self._core = core

    def judge(self, member: Member, replies: Sequence[WorkerReply], now: float) -> None:
        """Count a worker's replies as one success, as one error, or not at all."""
        pool = member.pool
        if not (pool.streaks or pool.replaced_slots) and _is_success(replies[0]):
            return  # there is no error for a success to make up for
        if self._core.limits.ejection_s is None or member.state in LEAVING:
            return
        if any(map(_is_success, replies)):
            _record_success(member)
        elif any(one.outcome is Outcome.ANSWER and one.status >= 500 for one in replies):
            self._record_error(member, now)

    def record_attempt(self, request: Request, chosen: Member) -> None:
        """Count a request that passes free workers on probation. Another one's test does not.

        After an error in one of a worker's own sessions, the sessions of other workers do not
        either. Otherwise one session of bad requests would cost a worker.
        """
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
                if not streak.passes_left and _is_paused(member):
                    self.readmit(member)

    def _record_error(self, member: Member, now: float) -> None:
        pool = member.pool
        streak = pool.streaks.setdefault(member, ErrorStreak())
        for other, its_streak in pool.streaks.items():
            # Tests do not count, or two spoilt workers would excuse each other.
            if other is not member and not streak.is_test_due:
                its_streak.round_errors += 1
        was_spoilt = streak.is_spoilt
        if streak.was_paused and _is_only_free_worker(member):
            streak.passes_left = 0  # no request could pass it during the pause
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
            self._pause(member, streak, now)
        streak.was_paused = member.state is State.EJECTED

    def _pause(self, member: Member, streak: ErrorStreak, now: float) -> None:
        limits = self._core.limits
        is_unusual = streak.length > member.pool.harmless_errors or streak.points >= 2 * CLEAN_ROUND
        if streak.is_replaced:
            duration_s = limits.ejection_max_s  # its successor ends that
        elif streak.is_spoilt:
            duration_s = doubled_s(self._ejection_s, streak.ejections, limits)
            streak.ejections += 1
        elif is_unusual and streak.is_on_probation and _has_healthy_worker(member.pool):
            grown_s = doubled_s(FIRST_PAUSE_S, streak.length - PROBATION_FROM, limits)
            duration_s = min(grown_s, self._ejection_s)
        else:
            return
        eject(self._core, member, duration_s, now, after_errors=True)

    @property
    def _ejection_s(self) -> float:
        return self._core.limits.ejection_s or 0.0

    def readmit(self, member: Member) -> None:
        """End the ejection of a worker before its time."""
        self._core.timers.cancel(member.alarm)
        member.alarm = None
        self._core.pools.move(member, Signal.READMITTED)
        self._core.actions.append(Readmitted(member.worker, after_errors=True))


def _record_success(member: Member) -> None:
    pool = member.pool
    streak = pool.streaks.pop(member, None)
    if streak is not None and streak.is_on_probation:
        pool.harmless_errors = max(pool.harmless_errors, streak.length)
    for other in pool.streaks.values():
        other.round_successes += 1
    pool.replaced_slots.discard(member.slot)


def _is_success(reply: WorkerReply) -> bool:
    return (reply.outcome is _ANSWER and reply.status < 400) or reply.outcome is Outcome.DONE


def _has_healthy_worker(pool: Pool) -> bool:
    """Return True if a worker in rotation has not failed its latest request."""
    return pool.serving > len([one for one in pool.streaks if one.state in IN_ROTATION])


def _is_only_free_worker(member: Member) -> bool:
    """Return True if the other workers are all busy, and one of them is healthy."""
    pool = member.pool
    return pool.idle.keys() <= {member.slot} and _has_healthy_worker(pool)


def _is_tested(member: Member) -> bool:
    streak = member.pool.streaks.get(member)
    return streak is not None and streak.is_test_due


def _is_paused(member: Member) -> bool:
    """Return True if a worker with errors is ejected only to let requests pass."""
    is_ejected = member.state is State.EJECTED and not member.bad_tries
    return is_ejected and not member.pool.streaks[member].is_spoilt
