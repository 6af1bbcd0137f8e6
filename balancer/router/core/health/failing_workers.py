"""Find the workers whose handlers keep failing where others succeed, and have them replaced.

Errors in a row may also come from bad requests, so the worker is tested first:

1. After three errors in a row it is on *probation*. Only a status of 500 or more is an error here,
   and a batch counts once. The worker's first success ends the probation.
2. The probation has *rounds*. In the first round, one request *passes* the worker and goes to the
   other workers, and the worker gets the next request as a *test*. In the second round two requests
   pass, and so on. The rounds grow so that bad requests which come in a steady rhythm do not fall
   on every test.
3. After six failed tests the worker is *failing*, and the action ``WorkerFailing`` has it replaced.
   A failed test counts only a third if some requests of its round failed in other workers, too, and
   not at all if most of them did.

A worker that fails quickly is soon idle again, so it would take all requests that wait while the
other workers are busy. So while another worker is healthy, the worker on probation is paused after
each error, until its next test is due. The first pause lasts at most 125 ms, so a few bad requests
delay no good request for long. Each further pause may last twice as long, up to the value of the
option ``ejection``.

If the other workers are still busy when a pause ends, no request could pass, and the worker's next
request counts as a test all the same. So the worker is replaced after nine errors, however long the
jobs of the other workers take. A long series of bad requests during such jobs looks the same, and
has one healthy worker replaced.

A worker is paused only after more errors in a row than any worker of its pool has recovered from,
or after two failed tests. Otherwise a load that consists mostly of bad requests would keep healthy
workers paused.

A failing worker that neither the launcher nor a supervisor can restart is ejected instead, for a
time that doubles with each ejection. The same happens to a replacement that fails in the same way
before its first success. If the option ``ejection`` is off, none of this happens.
"""

from collections.abc import Sequence

from balancer.protocol.vocabulary import Outcome, WorkerReply
from balancer.router.core.actions import Readmitted, WorkerFailing
from balancer.router.core.core_state import CoreState
from balancer.router.core.health.worker_ejection import doubled_s, eject
from balancer.router.core.pools.error_streak import CLEAN_ROUND, PROBATION_FROM, ErrorStreak
from balancer.router.core.pools.pool import Pool, Worker
from balancer.router.core.pools.session_affinity import prefers
from balancer.router.core.pools.worker_states import IN_ROTATION, LEAVING, Signal, State
from balancer.router.core.requests.request_lifecycle import Request

FIRST_PAUSE_S = 0.125


class FailingWorkers:
    """Puts workers on probation when their handlers keep raising errors, and pauses or replaces
    them."""

    def __init__(self, core: CoreState) -> None:
        self._core = core

    def judge(self, worker: Worker, replies: Sequence[WorkerReply], now: float) -> None:
        """Count a worker's replies to one request or batch: as one success if any of them is a
        success, else as one error if any has a status of 500 or more, and otherwise not at all."""
        pool = worker.pool
        first = replies[0]
        is_answer = first.outcome is Outcome.ANSWER and first.status < 400  # the usual success
        if is_answer and not (pool.streaks or pool.replaced_slots):
            return  # no worker of the pool has errors, so a success changes nothing
        if self._core.limits.ejection_s is None or worker.state in LEAVING:
            return
        if any(map(_is_success, replies)):
            _record_success(worker)
        elif any(one.outcome is Outcome.ANSWER and one.status >= 500 for one in replies):
            self._record_error(worker, now)

    def record_attempt(self, request: Request, chosen: Worker) -> None:
        """Note that the request goes to the worker ``chosen``. For each other worker that is on
        probation and has no request, this counts as one of the requests that must pass it before
        its next test.

        There are two exceptions. First, the request does not count if it is itself a test of
        ``chosen``. The second concerns session keys, which send related requests to the same
        worker. If the latest request of a worker on probation had a key that prefers this worker,
        then requests whose keys prefer other workers do not count. Otherwise one session of bad
        requests would get a healthy worker replaced.
        """
        streaks = chosen.pool.streaks
        affinity = request.placement.affinity
        homes = [worker for worker in streaks if affinity and prefers(affinity, worker)]
        for worker, streak in streaks.items():
            is_foreign = affinity and streak.has_own_session and worker not in homes
            if worker is chosen:
                streak.key_hash = affinity.key_hash if affinity else None
                streak.has_own_session = worker in homes
            elif streak.passes_left and not (worker.assignment or is_foreign or _is_tested(chosen)):
                streak.passes_left -= 1
                if not streak.passes_left and _is_paused(worker):
                    self.readmit(worker)

    def _record_error(self, worker: Worker, now: float) -> None:
        pool = worker.pool
        streak = pool.streaks.setdefault(worker, ErrorStreak())
        for other, its_streak in pool.streaks.items():
            # This error falls into the current round of each other worker on probation. It counts
            # in their favour, because it suggests that the requests are bad. A failed test does not
            # count in this way, or two broken workers would excuse each other.
            if other is not worker and not streak.is_test_due:
                its_streak.round_errors += 1
        was_failing = streak.is_failing
        if streak.was_paused and _is_only_free_worker(worker):
            streak.passes_left = 0  # no request could pass during the pause, so this was a test
        streak.record_error()
        if streak.is_failing and not was_failing:
            is_repeat = worker.slot in pool.replaced_slots
            facts = worker.id, streak.length, worker.is_ours, is_repeat
            failing = WorkerFailing(*facts, is_supervised=worker.takes_kill_orders)
            self._core.actions.append(failing)
            if (failing.is_ours or failing.is_supervised) and not is_repeat:
                pool.replaced_slots.add(worker.slot)
                # Only a local worker is certain to be replaced. A remote worker is not restarted if
                # the test import of its handler fails.
                streak.is_replaced = worker.is_ours
        if worker.state is State.IDLE and pool.serving > 1:
            self._pause(worker, streak, now)
        streak.was_paused = worker.state is State.EJECTED

    def _pause(self, worker: Worker, streak: ErrorStreak, now: float) -> None:
        """Give a worker no requests for a while after an error, if its errors call for that."""
        limits = self._core.limits
        is_unusual = streak.length > worker.pool.harmless_errors or streak.points >= 2 * CLEAN_ROUND
        if streak.is_replaced:
            duration_s = limits.ejection_max_s  # in effect, until its replacement is ready
        elif streak.is_failing:
            duration_s = doubled_s(self._ejection_s, streak.ejections, limits)
            streak.ejections += 1
        elif is_unusual and streak.is_on_probation and _has_healthy_worker(worker.pool):
            grown_s = doubled_s(FIRST_PAUSE_S, streak.length - PROBATION_FROM, limits)
            duration_s = min(grown_s, self._ejection_s)
        else:
            return
        eject(self._core, worker, duration_s, now, after_errors=True)

    @property
    def _ejection_s(self) -> float:
        return self._core.limits.ejection_s or 0.0

    def readmit(self, worker: Worker) -> None:
        """End the ejection of a worker before its time."""
        self._core.timers.cancel(worker.timer)
        worker.timer = None
        self._core.pools.move(worker, Signal.READMITTED)
        self._core.actions.append(Readmitted(worker.id, after_errors=True))


def _record_success(worker: Worker) -> None:
    pool = worker.pool
    streak = pool.streaks.pop(worker, None)
    if streak is not None and streak.is_on_probation:
        pool.harmless_errors = max(pool.harmless_errors, streak.length)
    for other in pool.streaks.values():
        other.round_successes += 1
    pool.replaced_slots.discard(worker.slot)


def _is_success(reply: WorkerReply) -> bool:
    return (reply.outcome is Outcome.ANSWER and reply.status < 400) or reply.outcome is Outcome.DONE


def _has_healthy_worker(pool: Pool) -> bool:
    """Return True if the pool has an idle or busy worker whose latest answer was not an error."""
    return pool.serving > len([one for one in pool.streaks if one.state in IN_ROTATION])


def _is_only_free_worker(worker: Worker) -> bool:
    """Return True if the other workers are all busy, and one of them is healthy."""
    pool = worker.pool
    return pool.idle.keys() <= {worker.slot} and _has_healthy_worker(pool)


def _is_tested(worker: Worker) -> bool:
    streak = worker.pool.streaks.get(worker)
    return streak is not None and streak.is_test_due


def _is_paused(worker: Worker) -> bool:
    """Return True if the worker is ejected only so that requests pass it during its probation, and
    not because it is failing or has had invalid replies or timeouts."""
    is_ejected = worker.state is State.EJECTED and not worker.bad_attempts
    return is_ejected and not worker.pool.streaks[worker].is_failing
