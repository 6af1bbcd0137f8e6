"""P12: a worker that keeps failing where others succeed is replaced, and no other."""

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field
from math import comb

from balancer.core import events as ev
from balancer.core.events import Outcome
from balancer.core.pool_settings import Policy
from tests.simulation.ledger import Ledger
from tests.simulation.records import DOUBTED_FROM, Case, State, Violation, Worker

_PROMISE = "P12 spoilt worker"


@dataclass
class Streak:
    """What happened since the first of a worker's errors in a row."""

    own: list[bool] = field(default_factory=list)
    """For each error, whether its source had no unanswered error here before."""
    others: list[bool] = field(default_factory=list)
    """For each reply of another worker, whether it was a success."""
    failed: set[object] = field(default_factory=set)
    successes: int = 0
    """Of others, since its latest error."""
    may_wait: bool = True
    """Another worker has succeeded since its latest ejection."""
    is_reported: bool = False

    @property
    def is_proof(self) -> bool:
        own = len(self.own[:DOUBTED_FROM]) + sum(self.own[DOUBTED_FROM:])
        ways = comb(len(self.others) + own, own) / comb(self.others.count(False) + own, own)
        return own >= 7 and ways >= 1_000_000


class SpoiltWatch:
    """Counts the errors of each worker's handler, and judges what follows from them."""

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger
        self._streaks: defaultdict[ev.WorkerId, Streak] = defaultdict(Streak)
        self._trusting: set[str] = set()
        """The pools in which a doubt has proved wrong. They need not eject a doubted worker."""
        self._failed: Worker | None = None
        """The worker whose handler has failed in the latest reply."""

    def on_replies(self, id: ev.WorkerId, actions: Sequence[ev.Action]) -> None:
        """Call it before the ledger takes note of the actions."""
        roster, self._failed = self._ledger.roster, None
        worker = roster.find(id)
        ends = {(one.outcome, one.status) for one in roster.replies.values()}
        is_success = bool(ends & {(Outcome.ANSWER, 200), (Outcome.DONE, 200)})
        is_judged = is_success or (Outcome.ANSWER, 500) in ends
        if worker is None or self._ledger.limits.ejection_s is None or not is_judged:
            return
        if is_success and not self._streaks:
            return
        source = _source_of(self._ledger.cases.get(roster.released.requests[0]))
        if is_success:
            if worker.errors >= DOUBTED_FROM:
                self._trusting.add(worker.pool)
            worker.errors = 0
            self._streaks.pop(id, None)
        else:
            self._note_error(worker, source, actions)
        for other in roster.all():
            if other.errors and other.pool == worker.pool and other is not worker:
                self._note_other(other, source, is_success, actions)

    def _note_error(self, worker: Worker, source: object, actions: Sequence[ev.Action]) -> None:
        streak, self._failed = self._streaks[worker.id], worker
        worker.errors += 1
        streak.own.append(source not in streak.failed)
        streak.failed.add(source)
        streak.successes = 0
        is_due = streak.is_proof and not streak.is_reported
        is_reported = any(isinstance(action, ev.Spoilt) for action in actions)
        # If others fail too, only some of its errors count.
        if is_due != is_reported and (is_reported or all(streak.others)):
            raise Violation(_PROMISE, f"{worker.id} is spoilt: {is_due}, by {streak}")
        streak.is_reported |= is_reported
        is_ejected = any(isinstance(action, ev.Ejected) for action in actions)
        is_doubted = worker.errors >= DOUBTED_FROM and self._ledger.roster.is_spare(worker)
        is_worth_it = streak.may_wait and worker.pool not in self._trusting
        if is_doubted and (is_worth_it or streak.is_reported) and not is_ejected:
            raise Violation(_PROMISE, f"{worker.id} stays in rotation after {streak}")

    def _note_other(
        self, worker: Worker, source: object, is_success: bool, actions: Sequence[ev.Action]
    ) -> None:
        streak = self._streaks[worker.id]
        streak.others.append(is_success)
        if not is_success:
            return
        streak.failed.discard(source)
        streak.successes += 1
        streak.may_wait = True
        is_out = worker.state is State.EJECTED and not worker.bad_tries and not streak.is_reported
        is_due = (
            is_out and worker.errors >= DOUBTED_FROM and streak.successes >= 3 + worker.errors % 3
        )
        is_back = ev.Readmitted(worker.id, after_errors=True) in actions
        if is_due != is_back and (all(streak.others) or not is_out):
            raise Violation(_PROMISE, f"{worker.id} is due for a request: {is_due}, by {streak}")

    def on_action(self, action: ev.Action) -> None:
        """Call it before the ledger takes note of the action."""
        if isinstance(action, ev.Forward) and self._streaks:
            self._check_others_go_first(action)
        elif isinstance(action, ev.Ejected) and action.after_errors:
            self._check_ejection(action)
        elif isinstance(action, ev.Readmitted) and action.worker in self._streaks:
            self._streaks[action.worker].may_wait |= self._ledger.event is not None
        elif isinstance(action, ev.Spoilt) and self._failed is None:
            raise Violation(_PROMISE, f"{action} without an error")

    def _check_ejection(self, action: ev.Ejected) -> None:
        worker, streak = self._failed, self._streaks[action.worker]
        is_doubted = worker is not None and worker.errors >= DOUBTED_FROM
        if not is_doubted or not self._ledger.roster.is_spare(worker):
            raise Violation(_PROMISE, f"{action} of {worker}")
        if not streak.may_wait and not streak.is_reported:
            raise Violation(_PROMISE, f"{action} again, and no other worker has succeeded")
        streak.may_wait = False

    def _check_others_go_first(self, action: ev.Forward) -> None:
        """Right after its error, a doubted worker gets no new request that an idle peer could."""
        ledger, worker = self._ledger, self._failed
        if worker is None or worker.id != action.worker or worker.errors < DOUBTED_FROM:
            return
        case = ledger.cases[action.request]
        is_new = not case.attempts and case.arrived.key is None and not ledger.limits.batch_wait_s
        if (
            is_new
            and ledger.policy_of(worker.pool) is Policy.RECENT
            and not ledger.roster.replies
            and all(self._streaks[worker.id].others)
        ):
            for other in ledger.roster.workers.values():
                is_known = other.idle_order > 0 and not other.errors
                if other.pool == worker.pool and other.state is State.IDLE and is_known:
                    raise Violation(_PROMISE, f"{worker.id} goes before {other.id}")


def _source_of(case: Case | None) -> object:
    if case is None:
        return None
    arrived = case.arrived
    return arrived.key if arrived.key is not None else arrived.client
