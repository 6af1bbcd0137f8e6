"""Checks of promise P11: a request is shed only while its pool is behind, and only if it has waited
too long.

To *shed* a request is to refuse it before it runs. A pool is *behind* from the time when it began a
request too late to meet the deadline, until one of its workers is idle.
"""

from balancer.protocol.vocabulary import AttemptFailure, Reason, RequestId
from balancer.router.core.actions import Action, AttemptFailed, Forward, ForwardBatch, Kill, Refuse
from tests.faults.simulation.records.core_model import CoreModel
from tests.faults.simulation.records.records import (
    TINY_S,
    Attempt,
    OpenRequest,
    State,
    Violation,
    Worker,
)
from tests.faults.simulation.records.sessions import could_take

_PROMISE = "P11 useful work"


def is_shed(action: Action) -> bool:
    """Whether the action refuses a request because of overload."""
    is_full = isinstance(action, Refuse) and action.reason is Reason.QUEUE_FULL
    return is_full and action.is_overload


class OverloadWatch:
    """Keeps the timeouts that each pool has missed since one of its workers was last idle."""

    def __init__(self, model: CoreModel) -> None:
        self._model = model
        self._missed_s: dict[str, float] = {}
        """For each pool that may be behind, the longest timeout that it has missed."""
        self._shares: dict[str, float] = {}
        """For each such pool, the share of its timeout that a request may wait, at least."""
        self._surely_missed_s = 0.0
        """The latest missed timeout, if there is only one pool and it is certainly behind. Else 0.
        """

    def on_action(self, now: float, action: Action) -> None:
        """Note or check the action. Call it before the model notes the action."""
        match action:
            case AttemptFailed(why=AttemptFailure.TIMEOUT):
                request = self._model.open_requests[action.request]
                self._note_timeout(request, request.attempt_at(action.worker), now)
            case Kill() if any(self._is_open_at_deadline(id, now) for id in action.requests):
                # After a pause of the loop, an earlier timer has ended the attempt.
                self._surely_missed_s = 0.0
            case Refuse(reason=Reason.EXHAUSTED) if self._is_open_at_deadline(action.request, now):
                self._surely_missed_s = 0.0  # as above, an earlier timer has ended the request
            case Refuse() if is_shed(action):
                self._check_shed(self._model.open_requests[action.request], action, now)
            case Forward() if self._missed_s:
                self._check_start(self._model.open_requests[action.request], action, now)
            case ForwardBatch() if self._missed_s:
                self._surely_missed_s = 0.0

    def _is_open_at_deadline(self, request_id: RequestId, now: float) -> bool:
        request = self._model.open_requests.get(request_id)
        return request is not None and request.deadline == now

    def on_end_of_step(self) -> None:
        if self._model.worker_table.spares.pool_of:  # the pool grows before it sheds
            self._surely_missed_s = 0.0
        for worker in self._model.worker_table.workers.values() if self._missed_s else ():
            if worker.state is State.IDLE:
                self._surely_missed_s = 0.0
                if not self._model.queued:
                    self._missed_s.pop(worker.pool, None)
                    self._shares.pop(worker.pool, None)

    def _note_timeout(self, request: OpenRequest, attempt: Attempt, now: float) -> None:
        share = self._shares.get(attempt.pool, 1.0)
        if now >= request.deadline and _is_late(request, attempt.started_at + TINY_S, share / 2):
            timeout_s = request.timeout_s
            self._missed_s[attempt.pool] = max(timeout_s, self._missed_s.get(attempt.pool, 0.0))
            is_within = not _is_late(request, attempt.started_at - TINY_S, share)
            self._shares[attempt.pool] = share / 2 if is_within else share
            is_only_pool = (
                len(self._model.worker_table.slots) == 1
                and request.deadline == attempt.times_out_at
            )
            if (
                is_only_pool
                and not self._model.worker_table.spares.slots_of(attempt.pool)
                and now == request.deadline
                and _is_late(request, attempt.started_at - TINY_S)
            ):
                self._surely_missed_s = timeout_s

    def _check_start(self, request: OpenRequest, action: Forward, now: float) -> None:
        """Check that a pool that is behind begins no late request while another of the same
        priority waits. A worker that waits for a batch counts as idle."""
        if self._model.limits.batch_wait_s:
            self._surely_missed_s = 0.0
        if request.timeout_s > 2 * self._surely_missed_s - TINY_S:
            self._surely_missed_s = 0.0
        elif self._model.worker_table.replies and _is_late(request, now - TINY_S):
            worker = self._model.worker_table.find(action.worker)
            is_plain = request.arrived.key is None and not request.attempts
            if is_plain and any(self._is_for(one, worker) for one in self._rivals_of(request)):
                raise Violation(_PROMISE, f"{request} has waited for half of its time, and begins")

    def _check_shed(self, request: OpenRequest, action: Refuse, now: float) -> None:
        if action.may_have_run or not action.retry_after_s:
            raise Violation(_PROMISE, f"{action} must be safe to send again, and say when")
        timeout_s, rivals = request.timeout_s, len(self._rivals_of(request))
        pools = [pool for pool, one in self._missed_s.items() if timeout_s <= 2 * one + TINY_S]
        if not pools:
            raise Violation(_PROMISE, f"{action}, and no pool is behind with such requests")
        if not rivals:
            raise Violation(_PROMISE, f"{action}, and it is the last of its priority")
        share = min(self._shares[pool] for pool in pools)
        if not _is_late(request, now + TINY_S, share):
            raise Violation(_PROMISE, f"{action}, and it need not wait too long")

    def _rivals_of(self, request: OpenRequest) -> list[OpenRequest]:
        waiting = (*self._model.queued.values(), *self._model.unplaced.values())
        priority = request.arrived.priority
        return [one for one in waiting if one is not request and one.arrived.priority == priority]

    def _is_for(self, request: OpenRequest, worker: Worker) -> bool:
        is_open = (
            worker.id.slot not in request.excluded_slots
            and worker.pool not in request.excluded_pools
        )
        return is_open and not request.attempts and could_take(self._model, request, worker)


def _is_late(request: OpenRequest, starts_at: float, share: float = 0.5) -> bool:
    return not request.may_have_run and starts_at > request.arrived_at + share * request.timeout_s
