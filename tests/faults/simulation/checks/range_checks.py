"""Checks of pools with a range of workers (``-w 1..8``), in worlds with and without lanes.

Such a pool starts a worker in a *spare* slot when requests wait. Before it stops an idle worker, it
*asks* the worker whether it can stop.

The model cannot always tell why a request waits. So a start is allowed if requests *may* wait for
it, and required if they *certainly* do. ``demand_checks.py`` knows more in worlds without lanes.
"""

from collections.abc import Sequence, Set

from balancer.protocol.vocabulary import Reason, WorkerId
from balancer.router.core import events as ev
from balancer.router.core.actions import Action, AskIdle, Kill, Refuse, StartWorker, StopWorker
from tests.faults.simulation.checks.overload_checks import is_shed
from tests.faults.simulation.records.core_model import arrivals_of
from tests.faults.simulation.records.lane_model import LaneModel, OpenRequest, Worker
from tests.faults.simulation.records.records import TINY_S, Violation
from tests.faults.simulation.worlds.scenario import Scenario, number_of

_ASKS_AGAIN_AFTER_S = 0.1
"""The least time after which a worker that has stayed is asked again."""


class RangeWatch:
    """Checks the starts and stops of workers. Call ``observe`` after each step of the core."""

    def __init__(self, scenario: Scenario) -> None:
        self._scenario = scenario
        self._now = 0.0
        self._model = LaneModel(scenario)
        self._spares = self._model.spares
        self._worked_at: dict[WorkerId, float] = {}
        """When each process got ready, or last had a request."""
        self._wanted_at: dict[WorkerId, float] = {}
        """When each process last had any reason to stay."""
        self._awaited_since: dict[WorkerId, float] = {}
        """Since when a request certainly waits for each process that was asked."""
        self._answered: Worker | None = None
        """The asked process whose answer is the event of this step."""

    def observe(
        self,
        now: float,
        event: ev.Event | None,
        actions: Sequence[Action],
        next_deadline: float | None,
    ) -> None:
        """Check one step, and update the model. Raise Violation if the step breaks a rule."""
        model = self._model
        self._now = now
        self._note_times(now)
        sender = model.workers.get(event.worker) if isinstance(event, ev.IdleAnswered) else None
        self._answered = sender if sender is not None and sender.is_asked else None
        model.note_event(now, event)
        if self._answered is not None:
            self._check_answer(self._answered, event, actions, now)
        for action in actions:
            self._check_action(now, action)
            model.note_action(now, action)
        if event is None:
            model.note_time(now)
        self._note_times(now)
        for pool in self._scenario.pools:
            self._check_growth(pool, now)
            self._check_surplus(pool, now, next_deadline)
        self._check_asked(now)

    def check_at_rest(self) -> None:
        """Check that no worker is left above a lower bound, and that none is still stopping."""
        for pool, bounds in self._spares.ranges.items():
            if len(self._serving(pool)) > bounds.least:
                raise Violation("shrinks", f"{self._serving(pool)} at the end")
            if self._spares.stopping(pool):
                raise Violation("shrinks", f"{self._spares.stopping(pool)} stop at the end")

    def _note_times(self, now: float) -> None:
        is_waited_for = bool(self._waiting())
        for worker in self._model.workers.values():
            if worker.runs or not worker.lanes:
                self._worked_at[worker.id] = now
            if worker.runs or not worker.is_in_rotation or is_waited_for:
                self._wanted_at[worker.id] = now

    def _check_action(self, now: float, action: Action) -> None:
        match action:
            case StartWorker():
                self._check_start(action, now)
            case AskIdle():
                self._check_question(action, now)
            case StopWorker():
                self._check_stop(action, now)
            case Kill() if action.worker in self._model.workers:
                self._check_kill(self._model.workers[action.worker], now)
            case Refuse() if action.request in self._model.open_requests:
                self._check_refusal(action, self._model.open_requests[action.request], now)

    # --- serving and waiting ------------------------------------------------------------------

    def _serving(self, pool: str) -> list[Worker]:
        """Return the processes that certainly take requests, now or after their current ones."""
        workers = self._model.in_rotation(pool)
        return [one for one in workers if not _is_doubtful(one, self._now)]

    def _may_serve(self, pool: str) -> list[Worker]:
        workers = self._model.in_rotation(pool)
        return [one for one in workers if one.lanes > 1 or not _is_late(one)]

    def _places_to_come(self, pool: str, shunned: Set[str] = frozenset()) -> int:
        """Return how many requests the workers that are down or connecting will take at once,
        except in the shunned slots."""
        workers = self._model.workers.values()
        ready = {one.id.slot for one in workers if one.lanes and not one.is_retired}
        coming = [slot for slot in self._model.slots_of(pool) if slot not in ready | shunned]
        return len(coming) * self._spares.ranges[pool].concurrency

    def _waiting(self) -> list[OpenRequest]:
        requests = self._model.open_requests.values()
        return [request for request in requests if request.is_waiting and not request.is_next_chunk]

    def _may_go_to(self, request: OpenRequest, pool: str) -> bool:
        settings = self._scenario.settings
        pools = [*self._model.pools_for(request)]
        return pool in pools or pool in [settings[one].overflow for one in pools if one in settings]

    def _may_need_start(self, request: OpenRequest, pool: str, now: float) -> bool:
        model = self._model
        if not self._may_go_to(request, pool):
            return False
        shunned = model.containment.may_avoid(request)
        untried = [one for one in self._serving(pool) if one.id.slot not in shunned]
        may_be_reserved = any(other.may_be_suspect for other in model.open_requests.values())
        if any(not worker.runs for worker in untried) and not may_be_reserved:
            return False
        keeps_to_key = model.limits.sticky_wait_s is None and model.has_first_limits
        waits_for_key = keeps_to_key and request.arrived.key is not None and not request.attempts
        return not (untried and (waits_for_key or request.is_suspect))

    def _is_plain(self, request: OpenRequest) -> bool:
        """Whether the request would take any untried worker of its pools."""
        waits_for_key = request.arrived.key is not None and not request.attempts
        is_special = (
            request.may_be_suspect
            or request.may_be_harmful
            or request.is_next_chunk
            or waits_for_key
        )
        return request.is_usual and not is_special

    def _certainly_waiting(self, pool: str, slots: Sequence[str]) -> list[OpenRequest]:
        """Return the requests that only this pool can serve, that find no room there, and that may
        use each of these slots."""
        model = self._model
        if any(len(one.runs) < one.lanes for one in model.in_rotation(pool)):
            return []
        return [request for request in self._waiting() if self._is_only_for(request, pool, slots)]

    def _is_only_for(self, request: OpenRequest, pool: str, slots: Sequence[str]) -> bool:
        shunned = self._model.containment.may_avoid(request)
        is_open = self._is_plain(request) and shunned.isdisjoint(slots)
        return is_open and [*self._model.pools_for(request)] == [pool]

    def _waiting_for(self, worker: Worker) -> list[OpenRequest]:
        """Return the waiting requests that this process could certainly take."""
        slots = [worker.id.slot]
        return [
            request for request in self._waiting() if self._is_only_for(request, worker.pool, slots)
        ]

    # --- more workers -------------------------------------------------------------------------

    def _is_too_small(self, pool: str) -> bool:
        bounds = self._spares.ranges.get(pool)
        return bounds is None or len(self._model.slots_of(pool)) < bounds.least

    def _check_start(self, action: StartWorker, now: float) -> None:
        pool = self._spares.pool_of.get(action.slot, "")
        free = self._spares.free(pool)
        if action.slot not in free:
            raise Violation("free slot", f"{action}, and only {free} are free")
        waiting = [
            request for request in self._waiting() if self._may_need_start(request, pool, now)
        ]
        if not self._is_too_small(pool):
            shunned = {slot for one in waiting for slot in self._model.containment.may_avoid(one)}
            if len(waiting) <= self._places_to_come(pool, shunned):
                raise Violation("no stampede", f"{action}, and only {waiting} wait for a worker")
            if all(action.slot in request.refused_slots for request in waiting):
                raise Violation("no stampede", f"{action}, and {waiting} will not go there")
        lower = {slot for slot in free if number_of(slot) < number_of(action.slot)}
        if lower and not any(lower <= request.avoided for request in waiting):
            raise Violation("lowest number", f"{action}, and {lower} are free")

    def _check_growth(self, pool: str, now: float) -> None:
        free = self._spares.free(pool)
        if not free:
            return
        if self._is_too_small(pool):
            raise Violation("lower bound", f"{pool} is too small, and {free} are free")
        waiting = self._certainly_waiting(pool, free)
        if len(waiting) > self._places_to_come(pool):
            raise Violation("grows", f"{waiting} wait, and {free} are free")

    def _check_refusal(self, action: Refuse, request: OpenRequest, now: float) -> None:
        if not self._is_plain(request):
            return
        pools = [*self._model.pools_for(request)]
        if action.reason in (Reason.EXHAUSTED, Reason.NO_WORKERS):
            for pool in pools:
                if unused := set(self._spares.slots_of(pool)) - request.avoided:
                    raise Violation("P5 503 last", f"{action}, and {unused} are spare")
        elif is_shed(action) and all(self._can_grow(pool, request) for pool in pools):
            raise Violation("grows before it sheds", f"{action}, and {pools} can grow")

    def _can_grow(self, pool: str, request: OpenRequest) -> bool:
        """Whether the pool should have grown for the request instead of shedding it. For a request
        that has waited, only the slots that are starting count."""
        is_new = any(request.arrived is one for one in arrivals_of(self._model.event))
        slots = self._spares.slots_of(pool) if is_new else self._spares.starting(pool)
        return bool(slots) and not request.attempts

    # --- fewer workers ------------------------------------------------------------------------

    def _check_question(self, action: AskIdle, now: float) -> None:
        worker = self._model.workers.get(action.worker)
        if worker is None or worker.runs or not worker.is_in_rotation:
            raise Violation("only idle ones stop", f"{action} of {worker}")
        idle_s = now - self._worked_at[worker.id]
        if idle_s < self._model.limits.scale_down_after_s - TINY_S:
            raise Violation("only idle ones stop", f"{action} after {idle_s} s")
        is_soon = now < worker.answered_at + _ASKS_AGAIN_AFTER_S - TINY_S
        if is_soon and self._model.reconfigured_at < worker.answered_at:
            raise Violation("only idle ones stop", f"{action}, and it has just answered")
        self._check_unneeded(action, worker)
        for other in self._serving(worker.pool):
            is_higher = number_of(other.id.slot) > number_of(worker.id.slot)
            if is_higher and not other.runs and self._due_at(other) <= now:
                raise Violation("lowest number", f"{action} before {other.id}")

    def _check_unneeded(self, action: Action, worker: Worker) -> None:
        bounds = self._spares.ranges.get(worker.pool)
        others = [one for one in self._may_serve(worker.pool) if one is not worker]
        if bounds is None or len(others) < bounds.least:
            raise Violation("lower bound", f"{action} leaves {others} for {bounds}")
        if waiting := self._waiting_for(worker):
            raise Violation("only idle ones stop", f"{action}, and {waiting} wait for it")

    def _check_answer(
        self, worker: Worker, event: ev.IdleAnswered, actions: Sequence[Action], now: float
    ) -> None:
        """Check that a worker that has answered is stopped, unless there is a reason to keep it."""
        bounds = self._spares.ranges.get(worker.pool)
        others = [one for one in self._serving(worker.pool) if one is not worker]
        if bounds is None or len(others) < bounds.least or event.background_work:
            return
        is_awaited = any(self._may_go_to(request, worker.pool) for request in self._waiting())
        if not is_awaited and StopWorker(worker.id) not in actions:
            raise Violation("shrinks", f"{worker.id} stays after {event}")

    def _check_stop(self, action: StopWorker, now: float) -> None:
        worker, event = self._answered, self._model.event
        if worker is None or worker.id != action.worker or worker.runs or event.background_work:
            raise Violation("only idle ones stop", f"{action} because of {event}")
        self._check_unneeded(action, worker)

    def _due_at(self, worker: Worker) -> float:
        """Return the latest time for asking the worker whether it can stop, if it stays idle."""
        after_s = max(self._model.limits.scale_down_after_s, _ASKS_AGAIN_AFTER_S)
        return max(self._wanted_at[worker.id], self._model.reconfigured_at) + after_s

    def _check_surplus(self, pool: str, now: float, next_deadline: float | None) -> None:
        bounds = self._spares.ranges.get(pool)
        serving = self._serving(pool) if bounds is not None else []
        for worker in serving if serving and len(serving) > bounds.least else ():
            due_at = max(now, self._due_at(worker)) + TINY_S
            if not worker.runs and (next_deadline is None or next_deadline > due_at):
                raise Violation("shrinks", f"{worker.id} is not asked by {due_at}")

    def _check_kill(self, worker: Worker, now: float) -> None:
        if not worker.is_asked:
            return
        if now < worker.answers_until - TINY_S:
            raise Violation("P9 hang", f"{worker.id} is killed before {worker.answers_until}")
        if not any(self._may_go_to(request, worker.pool) for request in self._waiting()):
            raise Violation("P9 hang", f"{worker.id} is killed, and no request waits for it")
        if self._spares.starting(worker.pool):
            raise Violation("P9 hang", f"{worker.id} is killed while another worker starts")

    def _check_asked(self, now: float) -> None:
        """Check that an asked worker that does not answer is killed, once a request has waited for
        it long enough."""
        model = self._model
        self._awaited_since = {
            worker.id: self._awaited_since.get(worker.id, now)
            for worker in model.workers.values()
            if worker.is_asked
            and self._waiting_for(worker)
            and not self._spares.starting(worker.pool)
        }
        for id, since in self._awaited_since.items():
            is_late = now > since + model.limits.first_ping_timeout_s + TINY_S
            if is_late and model.event is None and model.has_first_limits:
                raise Violation("P9 hang", f"{id} does not answer, and is awaited since {since}")


def _is_doubtful(worker: Worker, now: float) -> bool:
    return any(run.is_doubtful(now) for run in worker.runs.values())


def _is_late(worker: Worker) -> bool:
    return any(run.is_late for run in worker.runs.values())
