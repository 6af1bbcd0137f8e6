"""Find the workers whose handlers keep failing where others succeed, and have them replaced.

Errors in a row may also come from bad requests. So the other workers go first, and the doubted
worker gets one request after every few of their successes. Its first success ends the doubt.
"""

from collections.abc import Sequence

from balancer.core.events import Action, Outcome, Readmitted, Spoilt, WorkerReply
from balancer.core.limits import Limits
from balancer.core.pools.error_streak import ErrorStreak
from balancer.core.pools.pool import Member, Pool, Pools
from balancer.core.pools.worker_ejection import doubled_ejection_s, eject, may_eject
from balancer.core.pools.worker_states import Signal, State
from balancer.core.requests.request_lifecycle import Request
from balancer.core.timers import Deadlines

PROBE_WAIT_MIN_S = 1.0
PROBE_WAIT_FACTOR = 4
"""A doubted worker waits for the others at most this many times their longest recent request."""


class SpoiltWorkers:
    """Detects workers whose handlers raise more than their peers, and pauses or replaces them."""

    def __init__(self, pools: Pools, deadlines: Deadlines, actions: list[Action]) -> None:
        self._pools = pools
        self._deadlines = deadlines
        self._actions = actions

    def judge(
        self,
        member: Member,
        request: Request | None,
        replies: Sequence[WorkerReply],
        limits: Limits,
        now: float,
    ) -> bool:
        """Update the workers' counts of consecutive errors with one worker's replies. Return True
        if a worker that was paused for its errors gets requests again."""
        is_success = any(map(_is_success, replies))
        is_error = not is_success and any(map(_is_error, replies))
        if limits.ejection_s is None or member.state is State.DOWN or not (is_success or is_error):
            return False
        source, streaks = _source_of(request), member.pool.streaks
        if is_success:
            ended = streaks.pop(member, None)
            if ended is not None and ended.is_doubted:
                member.pool.trusts_until = now + 2 * _probe_wait_s(member.pool)
        else:
            streak = streaks.setdefault(member, ErrorStreak())
            streak.record_error(source)
            if streak.is_doubted:
                self._doubt(member, streak, limits, now)
        is_news = is_error and not streaks[member].is_doubted  # the requests may be bad after all
        has_readmitted = False
        for other, streak in streaks.items():
            if other is not member:
                streak.record_other(source, is_error=is_error)
                if streak.is_doubted and not streak.is_spoilt and (streak.is_probe_due or is_news):
                    has_readmitted |= self._probe(other, streak)
        return has_readmitted

    def _doubt(self, member: Member, streak: ErrorStreak, limits: Limits, now: float) -> None:
        """Avoid a worker that has had errors in a row, and have it replaced once the evidence is
        enough."""
        assert limits.ejection_s is not None
        if not streak.is_spoilt and streak.is_proof():
            streak.is_spoilt = True
            self._actions.append(Spoilt(member.worker, streak.length, member.is_ours))
        if member.state is not State.IDLE:
            return
        self._pools.put_in_line(member, is_first=streak.goes_first)
        is_worth_it = streak.successes_since_ejection and now >= member.pool.trusts_until
        if not may_eject(member) or not (is_worth_it or streak.is_spoilt):
            return
        if not streak.is_spoilt:
            duration_s = min(_probe_wait_s(member.pool), limits.ejection_s)
        elif member.is_ours:
            duration_s = limits.ejection_max_s  # its successor ends that
        else:
            duration_s = doubled_ejection_s(streak.ejections, limits)
            streak.ejections += 1
        streak.successes_since_ejection = 0
        self._actions.append(eject(member, duration_s, self._pools, self._deadlines, now, True))

    def _probe(self, member: Member, streak: ErrorStreak) -> bool:
        """Let a worker with consecutive errors take one request as a test. Return True if that ends
        a pause in which it got no requests."""
        was_ejected = member.state is State.EJECTED and not member.bad_tries
        if was_ejected:
            streak.successes_since_ejection += 1
            self._deadlines.cancel(member.alarm)
            member.alarm = None
            self._pools.move(member, Signal.READMITTED)
            self._actions.append(Readmitted(member.worker, after_errors=True))
        if member.state is State.IDLE and streak.goes_first:
            self._pools.put_in_line(member, is_first=True)
        return was_ejected


def record_attempt(chosen: Member, pools: Pools) -> None:
    """Note which worker got a request, to time the next test of each worker that keeps failing."""
    for member, streak in chosen.pool.streaks.items():
        if member.state is not State.EJECTED:
            streak.record_attempt(is_own=member is chosen)
        if member.state is State.IDLE and streak.goes_first:
            pools.put_in_line(member, is_first=True)


def _probe_wait_s(pool: Pool) -> float:
    return max(PROBE_WAIT_MIN_S, PROBE_WAIT_FACTOR * pool.load.longest_s)


def _is_success(reply: WorkerReply) -> bool:
    return reply.outcome is Outcome.DONE or (reply.outcome is Outcome.ANSWER and reply.status < 400)


def _is_error(reply: WorkerReply) -> bool:
    return reply.outcome is Outcome.ANSWER and reply.status >= 500


def _source_of(request: Request | None) -> object:
    """Return what identifies a request's sender: its session key, else its connection."""
    if request is None:
        return None
    if request.affinity is not None:
        return request.affinity.key_hash
    return request.client
