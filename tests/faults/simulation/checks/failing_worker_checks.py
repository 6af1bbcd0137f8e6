"""Checks of promise P12: a worker that keeps failing where others succeed is replaced, and no
other.

After a few errors of its handler in a row, a worker is on *probation*. It is then tested in
*rounds*: other workers take some requests, and then it gets one. If it fails that test while the
others have succeeded, it gets points. With enough points it must be reported as failing. A *pause*
is a short ejection during a round.
"""

from collections import defaultdict
from collections.abc import Sequence
from dataclasses import dataclass, field

from balancer.protocol.vocabulary import Outcome, WorkerId
from balancer.router.core.actions import (
    Action,
    Ejected,
    Forward,
    ForwardBatch,
    Hedge,
    WorkerFailing,
)
from tests.faults.simulation.records.core_model import CoreModel
from tests.faults.simulation.records.records import PROBATION_FROM, TINY_S, State, Violation, Worker

_PROMISE = "P12 failing worker"
_ROUNDS_MIN, _POINTS = 6, 18
_FIRST_PAUSE_S = 0.125


@dataclass
class Probation:
    """What happened since the first of a worker's errors in a row."""

    rounds: int = 0
    points: int = 0
    passed: int = 0
    """How many requests other workers have taken in this round, while this worker was free."""
    ends: list[bool] = field(default_factory=list)
    """For each reply of the others in this round, whether it was a success."""
    was_paused: bool = False
    is_reported: bool = False

    @property
    def is_due(self) -> bool:
        return self.passed >= self.rounds


class FailingWorkerWatch:
    """Counts the errors of each worker's handler, and checks the pauses and reports that follow.

    If requests have keys, the model cannot tell which of them have passed a worker, and checks
    less.
    """

    def __init__(self, model: CoreModel) -> None:
        self._model = model
        self._probations: defaultdict[WorkerId, Probation] = defaultdict(Probation)
        self._replaced: set[str] = set()
        """The slots without a success since their worker was reported."""
        self._recovered: set[str] = set()
        """The pools in which a success has ended a probation."""
        self._failed: Worker | None = None
        """The worker whose handler has failed in the latest reply."""

    def on_replies(self, id: WorkerId, actions: Sequence[Action]) -> None:
        """Count a worker's successes and errors. Call it before the model notes the actions."""
        worker_table, self._failed = self._model.worker_table, None
        worker = worker_table.find(id)
        ends = {(one.outcome, one.status) for one in worker_table.replies.values()}
        if worker is None or self._model.limits.ejection_s is None:
            return
        if ends & {(Outcome.ANSWER, 200), (Outcome.DONE, 200)}:
            if worker.errors >= PROBATION_FROM:
                self._recovered.add(worker.pool)
            worker.errors = 0
            self._probations.pop(id, None)
            self._replaced.discard(id.slot)
            for other in self._others_with_errors(worker):
                self._probations[other.id].ends.append(True)
        elif (Outcome.ANSWER, 500) in ends:
            self._note_error(worker, actions)

    def _note_error(self, worker: Worker, actions: Sequence[Action]) -> None:
        own, self._failed, is_test = self._probations[worker.id], worker, self._is_tested(worker)
        for other in () if is_test else self._others_with_errors(worker):
            self._probations[other.id].ends.append(False)
        is_test |= own.was_paused and self._is_only_free_worker(worker)
        if is_test:
            own.points += 3 if all(own.ends) else 2 * sum(own.ends) >= len(own.ends)
        worker.errors += 1
        if is_test or worker.errors == PROBATION_FROM:
            own.rounds, own.passed, own.ends = own.rounds + 1, 0, []
        is_reported = any(isinstance(action, WorkerFailing) for action in actions)
        is_failing = own.points >= _POINTS and not own.is_reported
        if is_reported != is_failing and not self._model.has_keys:
            raise Violation(_PROMISE, f"{worker.id} is failing: {is_failing}, by {own}")
        own.is_reported |= is_reported
        is_first_pause = worker.errors == PROBATION_FROM and not self._others_with_errors(worker)
        is_first_pause &= worker.pool not in self._recovered
        is_ejected = own.was_paused = any(isinstance(action, Ejected) for action in actions)
        if (is_first_pause or own.is_reported) and self._has_peer(worker) and not is_ejected:
            raise Violation(_PROMISE, f"{worker.id} stays in rotation after {own}")

    def on_action(self, action: Action) -> None:
        """Count or check the action. Call it before the model notes the action."""
        match action:
            case Forward() | ForwardBatch() if self._probations:
                self._note_attempt(self._model.worker_table.find(action.worker), action)
            case Hedge() if self._probations:
                self._note_attempt(self._model.worker_table.find(action.forward.worker), action)
            case Ejected(after_errors=True):
                self._check_ejection(action)
            case WorkerFailing():
                self._check_report(action)

    def on_end_of_step(self) -> None:
        """Check that no worker is still paused when its round is over."""
        model = self._model
        for id, own in self._probations.items():
            worker = model.worker_table.find(id)
            if worker is None or worker.state is not State.EJECTED or worker.bad_attempts:
                continue
            if own.is_due and not own.is_reported and not model.has_keys:
                raise Violation(_PROMISE, f"{id} is still paused after {own}")

    def _note_attempt(self, chosen: Worker, action: Action) -> None:
        if isinstance(action, Forward):
            self._check_order(chosen, action)
        for other in self._others_with_errors(chosen):
            if other.attempt is None and (self._model.has_keys or not self._is_tested(chosen)):
                self._probations[other.id].passed += 1

    def _check_order(self, chosen: Worker, action: Forward) -> None:
        """Check that a new request goes first to a worker whose test is due, and last to other
        workers on probation."""
        model = self._model
        is_new = model.event is model.open_requests[action.request].arrived
        if is_new and not model.has_keys and not model.limits.batch_wait_s:
            for other in model.worker_table.workers.values():
                is_idle = other.pool == chosen.pool and other.state is State.IDLE
                if is_idle and self._rank(other) < self._rank(chosen):
                    raise Violation(_PROMISE, f"{chosen.id} goes before {other.id}")

    def _check_ejection(self, action: Ejected) -> None:
        worker, own = self._failed, self._probations[action.worker]
        if worker is None or worker.errors < PROBATION_FROM or not self._has_peer(worker):
            raise Violation(_PROMISE, f"{action} of {worker}")
        limits = self._model.limits
        longest_s = _FIRST_PAUSE_S * 2 ** min(16, worker.errors - PROBATION_FROM)
        longest_s = min(longest_s, limits.ejection_s)
        if not own.is_reported and action.duration_s > longest_s + TINY_S:
            raise Violation(_PROMISE, f"{action} is longer than {longest_s} s")
        if not own.is_reported and all(one.errors for one in self._others(worker)):
            raise Violation(_PROMISE, f"{action}, and all other workers fail, too")

    def _check_report(self, action: WorkerFailing) -> None:
        if self._failed is None or self._failed.errors < PROBATION_FROM + _ROUNDS_MIN:
            raise Violation(_PROMISE, f"{action} of {self._failed}")
        if action.is_repeat != (action.worker.slot in self._replaced):
            raise Violation(_PROMISE, f"{action}, and {self._replaced} were replaced in vain")
        if action.is_ours:
            self._replaced.add(action.worker.slot)

    def _is_tested(self, worker: Worker) -> bool:
        return worker.errors >= PROBATION_FROM and self._probations[worker.id].is_due

    def _is_only_free_worker(self, worker: Worker) -> bool:
        """Whether the others are all busy, and the latest reply of one of them was no error."""
        others = self._others(worker)
        is_one_healthy = any(one.state is State.BUSY and not one.errors for one in others)
        return is_one_healthy and not any(one.state is State.IDLE for one in others)

    def _rank(self, worker: Worker) -> int:
        return -1 if self._is_tested(worker) else worker.errors >= PROBATION_FROM

    def _others(self, worker: Worker) -> list[Worker]:
        workers = self._model.worker_table.workers.values()
        return [one for one in workers if one.pool == worker.pool and one is not worker]

    def _others_with_errors(self, worker: Worker) -> list[Worker]:
        return [one for one in self._others(worker) if one.errors]

    def _has_peer(self, worker: Worker) -> bool:
        return any(one.state in (State.IDLE, State.BUSY) for one in self._others(worker))
