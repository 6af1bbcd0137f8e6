"""Apply all checks after each step of a world without lanes, and once more when it is at rest.

``_CHECKS`` has the check of each kind of action. ``state_checks`` then looks for the actions that
the core should have taken and has not.
"""

from collections import Counter
from collections.abc import Callable, Iterable, Mapping, Sequence, Set
from dataclasses import dataclass
from typing import Any

from balancer.protocol.vocabulary import RequestId
from balancer.router.core.actions import (
    Action,
    Answer,
    AskIdle,
    AttemptFailed,
    Ejected,
    Forget,
    Forward,
    ForwardBatch,
    Hedge,
    Kill,
    Readmitted,
    Refuse,
    Released,
    ReplyDropped,
    StartWorker,
    StopWorker,
    WorkerFailing,
)
from balancer.router.core.events import Event
from tests.faults.simulation.checks import state_checks
from tests.faults.simulation.checks.attempt_checks import (
    check_attempt_failed,
    check_ejected,
    check_readmitted,
    check_released,
    check_reply_dropped,
)
from tests.faults.simulation.checks.batch_checks import check_forward_batch, check_lone_forward
from tests.faults.simulation.checks.cancel_checks import (
    check_forget_or_cancel,
    check_kill_or_cancel,
)
from tests.faults.simulation.checks.demand_checks import check_growing, check_start, check_stop
from tests.faults.simulation.checks.end_checks import check_answer, check_refuse
from tests.faults.simulation.checks.failing_worker_checks import FailingWorkerWatch
from tests.faults.simulation.checks.hedge_checks import HedgeWatch, check_hedge
from tests.faults.simulation.checks.kill_checks import check_unwinding
from tests.faults.simulation.checks.overload_checks import OverloadWatch
from tests.faults.simulation.records.core_model import CoreModel
from tests.faults.simulation.records.records import State, Violation
from tests.faults.simulation.situations.situations import Observer
from tests.faults.simulation.worlds.scenario import Scenario

_CHECKS: dict[type, Callable[[CoreModel, float, Any], None]] = {
    Forward: check_lone_forward,
    ForwardBatch: check_forward_batch,
    Hedge: check_hedge,
    AttemptFailed: check_attempt_failed,
    Kill: check_kill_or_cancel,
    WorkerFailing: lambda *_: None,  # see ``FailingWorkerWatch``
    StartWorker: check_start,
    AskIdle: lambda *_: None,  # see ``RangeWatch``
    StopWorker: check_stop,
    Released: check_released,
    Ejected: check_ejected,
    Readmitted: check_readmitted,
    ReplyDropped: check_reply_dropped,
    Answer: check_answer,
    Refuse: check_refuse,
    Forget: check_forget_or_cancel,
}

_PROBE_ANSWERED_IN_S = 600.0
"""How long a probe may take. It is long, because where faults last, one good worker may have to
work off a backlog."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Rest:
    """The facts for the last checks, when no event and no timer is left."""

    next_deadline: float | None
    once: Iterable[RequestId]
    """All requests that were marked ``once``."""
    runs_in: Mapping[tuple[RequestId, str], int]
    """How often a handler of each pool began with each request."""
    probes: Mapping[RequestId, float]
    """When each probe was sent. A probe is a request that a healthy worker can serve."""
    is_full: bool
    """True if every slot should have an idle worker by now."""


class Checkers:
    """The model and all checks of one world. Call ``observe`` after each step of the core."""

    def __init__(
        self, scenario: Scenario, executions: Counter[RequestId], ignored: Set[str] = frozenset()
    ) -> None:
        self._model = CoreModel(scenario.limits, scenario.pools, scenario.settings, scenario.ranges)
        self.observer = Observer(self._model, ignored)
        self._hedges = HedgeWatch(self._model)
        self._overload = OverloadWatch(self._model)
        self._failing_workers = FailingWorkerWatch(self._model)
        self._executions = executions
        """How often a simulated handler has really begun each request."""
        self.outcomes: Counter[str] = Counter()
        self._answered_at: dict[RequestId, float] = {}

    def observe(
        self,
        now: float,
        event: Event | None,
        actions: Sequence[Action],
        *,
        open_requests: int,
        next_deadline: float | None,
        is_drained: bool,
    ) -> None:
        """Check one step, and update the model. Raise Violation if the step breaks a promise. The
        event is None if the step has handled timers."""
        model = self._model
        slots_before = model.worker_table.slot_count()
        if event is not None:
            self.observer.look(now, event)
        model.note_event(now, event)
        if model.worker_table.replies:
            self._failing_workers.on_replies(event.worker, actions)
        for action in actions:
            _CHECKS[type(action)](model, now, action)
            self._failing_workers.on_action(action)
            self._overload.on_action(now, action)
            self.observer.look(now, action)
            model.note_action(now, action)
            self._count(now, action)
        if event is None:
            model.note_time(now)
        check_unwinding(model)
        state_checks.check_placing(model, now, slots_before)
        state_checks.check_settled(model, now)
        if actions and any(map(self._goes_on, actions)):
            state_checks.check_retries(model, now)
        model.note_end_of_step(now)
        state_checks.check_waiting(model, now)
        check_growing(model)
        state_checks.check_holders(model, now)
        state_checks.check_dates(model, now, next_deadline)
        self._hedges.check(now)
        self._overload.on_end_of_step()
        self._failing_workers.on_end_of_step()
        self._check_counts(open_requests, is_drained)

    def _goes_on(self, action: Action) -> bool:
        """Whether the action fails an attempt whose retry is charged to the retry budget."""
        if not isinstance(action, AttemptFailed):
            return False
        request = self._model.open_requests.get(action.request)
        return request is not None and request.has_cost

    def _count(self, now: float, action: Action) -> None:
        if isinstance(action, Refuse):
            self.outcomes[action.reason] += 1
            if not action.may_have_run and self._executions[action.request]:
                raise Violation("P5 honest", f"{action}, and it has been executed")
        elif isinstance(action, Answer | Forget):
            self.outcomes[type(action).__name__.lower()] += 1
            self._answered_at[action.request] = now

    def _check_counts(self, open_requests: int, is_drained: bool) -> None:
        model = self._model
        if open_requests != len(model.open_requests):
            raise Violation(
                "P1 one answer", f"{open_requests} open, not {len(model.open_requests)}"
            )
        if is_drained != (model.is_draining and not model.open_requests):
            raise Violation(
                "drain", f"drained is {is_drained} with {len(model.open_requests)} open"
            )

    def check_at_rest(self, rest: Rest) -> None:
        """Check the end of a world: no request or timer is left, no ``once`` request has run twice
        in a pool, the probes were answered, and the workers are back."""
        model = self._model
        if model.open_requests:
            raise Violation("P1 one answer", f"{list(model.open_requests.values())} at the end")
        if rest.next_deadline is not None:
            raise Violation("P8 bounded", f"a timer for {rest.next_deadline} is left at the end")
        once = set(rest.once)
        for (request_id, pool), runs in rest.runs_in.items():
            if request_id in once and runs > 1:
                raise Violation("P6 once", f"{request_id}: {runs} executions in {pool}")
        for request_id, sent_at in rest.probes.items():
            took_s = self._answered_at.get(request_id, float("inf")) - sent_at
            if took_s > _PROBE_ANSWERED_IN_S:
                raise Violation("liveness", f"{request_id}, which can be served, took {took_s} s")
        if rest.is_full:
            self._check_full()

    def _check_full(self) -> None:
        worker_table = self._model.worker_table
        idle = {slot for slot, worker in worker_table.workers.items() if worker.state is State.IDLE}
        missing = {slot for slots in worker_table.slots.values() for slot in slots} - idle
        if missing:
            raise Violation("P9 self-healing", f"{missing} did not come back")
