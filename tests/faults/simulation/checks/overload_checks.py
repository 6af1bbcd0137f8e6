"""P11: a request is shed only while its pool is behind, and only if it waits for too long."""

from balancer.core import events as ev
from tests.faults.simulation.records.ledger import Ledger
from tests.faults.simulation.records.records import TINY_S, Attempt, Case, State, Violation, Worker
from tests.faults.simulation.records.sessions import could_take

_PROMISE = "P11 useful work"


def is_shed(action: ev.Action) -> bool:
    """Whether the action refuses a request because of overload."""
    is_full = isinstance(action, ev.Refuse) and action.reason is ev.Reason.QUEUE_FULL
    return is_full and bool(action.detail)


class OverloadWatch:
    """Keeps the timeouts that each pool has missed since one of its workers was last idle."""

    def __init__(self, ledger: Ledger) -> None:
        self._ledger = ledger
        self._missed_s: dict[str, float] = {}
        """The longest one, for the pools that may be behind."""
        self._shares: dict[str, float] = {}
        """How much of its timeout a request may wait there, at least."""
        self._surely_missed_s = 0.0
        """Of an only pool that is certainly behind: the latest missed timeout."""

    def on_action(self, now: float, action: ev.Action) -> None:
        """Call it before the ledger takes note of the action."""
        match action:
            case ev.AttemptFailed(why=ev.AttemptFailure.TIMEOUT):
                case = self._ledger.cases[action.request]
                self._note_timeout(case, case.try_of(action.worker), now)
            case ev.Kill() if any(self._is_open_at_deadline(id, now) for id in action.requests):
                # After a pause of the loop, an earlier timer has ended the attempt.
                self._surely_missed_s = 0.0
            case ev.Refuse(reason=ev.Reason.EXHAUSTED) if self._is_open_at_deadline(
                action.request, now
            ):
                self._surely_missed_s = 0.0  # the same
            case ev.Refuse() if is_shed(action):
                self._check_shed(self._ledger.cases[action.request], action, now)
            case ev.Forward() if self._missed_s:
                self._check_start(self._ledger.cases[action.request], action, now)
            case ev.ForwardBatch() if self._missed_s:
                self._surely_missed_s = 0.0

    def _is_open_at_deadline(self, request: ev.RequestId, now: float) -> bool:
        case = self._ledger.cases.get(request)
        return case is not None and case.deadline == now

    def on_end_of_step(self) -> None:
        if self._ledger.roster.spares.pool_of:  # the pool grows before it sheds
            self._surely_missed_s = 0.0
        for worker in self._ledger.roster.workers.values() if self._missed_s else ():
            if worker.state is State.IDLE:
                self._surely_missed_s = 0.0
                if not self._ledger.queued:
                    self._missed_s.pop(worker.pool, None)
                    self._shares.pop(worker.pool, None)

    def _note_timeout(self, case: Case, attempt: Attempt, now: float) -> None:
        share = self._shares.get(attempt.pool, 1.0)
        if now >= case.deadline and _is_late(case, attempt.started_at + TINY_S, share / 2):
            timeout_s = _timeout_s(case)
            self._missed_s[attempt.pool] = max(timeout_s, self._missed_s.get(attempt.pool, 0.0))
            is_within = not _is_late(case, attempt.started_at - TINY_S, share)
            self._shares[attempt.pool] = share / 2 if is_within else share
            is_only_pool = (
                len(self._ledger.roster.slots) == 1 and case.deadline == attempt.times_out_at
            )
            if (
                is_only_pool
                and not self._ledger.roster.spares.slots_of(attempt.pool)
                and now == case.deadline
                and _is_late(case, attempt.started_at - TINY_S)
            ):
                self._surely_missed_s = timeout_s

    def _check_start(self, case: Case, action: ev.Forward, now: float) -> None:
        """A pool that is behind begins no late request while another of its priority waits. A
        worker that waits for a batch counts as idle."""
        if self._ledger.limits.batch_wait_s:
            self._surely_missed_s = 0.0
        if _timeout_s(case) > 2 * self._surely_missed_s - TINY_S:
            self._surely_missed_s = 0.0
        elif self._ledger.roster.replies and _is_late(case, now - TINY_S):
            worker = self._ledger.roster.find(action.worker)
            is_plain = case.arrived.key is None and not case.attempts
            if is_plain and any(self._is_for(one, worker) for one in self._rivals_of(case)):
                raise Violation(_PROMISE, f"{case} has waited for half of its time, and begins")

    def _check_shed(self, case: Case, action: ev.Refuse, now: float) -> None:
        if action.may_have_run or not action.retry_after_s:
            raise Violation(_PROMISE, f"{action} must be safe to send again, and say when")
        timeout_s, rivals = _timeout_s(case), len(self._rivals_of(case))
        pools = [pool for pool, one in self._missed_s.items() if timeout_s <= 2 * one + TINY_S]
        if not pools:
            raise Violation(_PROMISE, f"{action}, and no pool is behind with such requests")
        if not rivals:
            raise Violation(_PROMISE, f"{action}, and it is the last of its priority")
        share = min(self._shares[pool] for pool in pools)
        if not _is_late(case, now + TINY_S, share):
            raise Violation(_PROMISE, f"{action}, and it need not wait too long")

    def _rivals_of(self, case: Case) -> list[Case]:
        waiting = (*self._ledger.queued.values(), *self._ledger.unplaced.values())
        priority = case.arrived.priority
        return [one for one in waiting if one is not case and one.arrived.priority == priority]

    def _is_for(self, case: Case, worker: Worker) -> bool:
        is_open = (
            worker.id.slot not in case.excluded_slots and worker.pool not in case.excluded_pools
        )
        is_plain = case.gives_way_until is None and not case.overdue and not case.attempts
        return is_open and is_plain and could_take(self._ledger, case, worker)


def _timeout_s(case: Case) -> float:
    return case.deadline - case.arrived_at


def _is_late(case: Case, starts_at: float, share: float = 0.5) -> bool:
    return not case.may_have_run and starts_at > case.arrived_at + share * _timeout_s(case)
