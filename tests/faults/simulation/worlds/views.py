"""Worlds in which the views of a web application call a model, judged by what their user knows:

**A view goes to a second worker exactly when it has had no open call for the whole default limit.
If the application has a ``try_timeout`` of its own, the calls make no difference.**
"""

from dataclasses import dataclass, field, replace
from enum import StrEnum
from functools import partial
from math import inf
from random import Random

from balancer.protocol.default_limits import Limits
from balancer.protocol.pool_settings import APP_ROUTE, PoolSettings
from balancer.protocol.vocabulary import ClientId, Outcome, RequestId, WorkerId, WorkerReply
from balancer.router.core import events as ev
from balancer.router.core.actions import (
    Answer,
    AttemptFailed,
    Cancel,
    Forget,
    Forward,
    Kill,
    Refuse,
)
from balancer.router.core.dispatcher import Dispatcher
from tests.faults.simulation.checks.skipped_work import check_nothing_was_skipped
from tests.faults.simulation.records.records import TINY_S, Violation
from tests.faults.simulation.simulator import Result
from tests.faults.simulation.tape import Tape
from tests.faults.simulation.worlds.scenario import draw
from tests.faults.simulation.worlds.world import START_AT, World

_GRID_S = 0.05
_DEFAULT_S = Limits().try_timeout_s
_MODEL = Limits(try_timeout_s=100.0, deadline_s=1000.0, deadline_max_s=1000.0)
_VIEWS_MAX = 3
_CALLS_MAX = 3
_ANSWER = WorkerReply(Outcome.ANSWER, 200, b"\x01")


class CallEnd(StrEnum):
    """How a view's call ends."""

    ANSWER = "call of a view is answered"
    DEATH = "call of a view loses its worker"
    DEADLINE = "call of a view reaches its deadline"
    CANCEL = "call of a view is cancelled"
    CLIENT_GONE = "call of a view loses its client"


@dataclass(eq=False)
class _View:
    """The first run of a GET. It computes and calls in turns, and then answers or hangs."""

    rounds_left: int
    hangs: bool
    run: Forward | None = None
    due_at: float = inf
    """When the request must go to a second worker."""
    calls: set[RequestId] = field(default_factory=set)
    is_over: bool = False


def play_views(seed: int, core: type[Dispatcher] = Dispatcher) -> Result:
    """Run the world with views of this seed."""
    tape = Tape(dice=Random(seed))
    tape.track("views", is_apart=True).chance(1)  # so that a replay draws this kind of world
    return ViewSimulation(tape, core).play()


class ViewSimulation:
    """A few GETs and their calls, with so many workers that no request waits for one."""

    def __init__(self, tape: Tape, core: type[Dispatcher]) -> None:
        self._tape = tape
        self._world = World(tape, _GRID_S)
        self._track = track = self._world.track("setup")
        self._own_s = track.choice((None, None, None, 3.0, _DEFAULT_S))
        is_default = self._own_s is None
        limit_s = self._own_s or _DEFAULT_S
        own_limits = (("try_timeout_s", limit_s), ("has_default_limit", is_default))
        settings = {
            "app": PoolSettings(own_limits=own_limits),
            "model": PoolSettings(is_behind_app=True),
        }
        self._core = core(_MODEL, list(settings), settings)
        self._add_workers("app", 2 * _VIEWS_MAX, track.choice((1, 4)))
        self._add_workers("model", 4 * _VIEWS_MAX * _CALLS_MAX, 1)
        self._views: dict[RequestId, _View] = {}
        self._calls: dict[RequestId, tuple[_View, CallEnd, float]] = {}
        self._sent = 0
        scenario = replace(draw(Tape().track("scenario")), limits=_MODEL)
        self.result = Result(scenario, faults=self._world.faults)

    def _add_workers(self, pool: str, count: int, lanes: int) -> None:
        for number in range(count):
            worker = WorkerId(f"{pool}{number}", 1)
            self._world.mail += ev.SlotAdded(worker.slot, pool), ev.WorkerConnected(worker)
            self._world.mail.append(ev.WorkerReady(worker, lanes=lanes))

    def play(self) -> Result:
        """Run until each first run has ended or timed out, or to the first error."""
        try:
            self._run()
        except MemoryError:
            raise
        except Exception as error:
            self.result.error = error
        self.result.recording = self._tape.taken()
        self.result.requests = self._sent
        self.result.virtual_s = self._world.now - START_AT
        return self.result

    def _run(self) -> None:
        world, track = self._world, self._track
        for _ in track.repeat(1, _VIEWS_MAX):
            self._sent += 1
            self._views[number := RequestId(self._sent)] = _View(track.below(4), track.chance(0.5))
            arrival = ev.RequestArrived(number, ClientId(b"gateway"), route=APP_ROUTE)
            world.later(track.duration_s(0.0, 30.0), partial(world.mail.append, arrival))
        while open_views := [view for view in self._views.values() if not view.is_over]:
            due = [at for at in (world.next_at(), self._core.next_deadline()) if at]
            wake_at = world.now if world.mail else min(due)
            if wake_at > min(view.due_at for view in open_views) + TINY_S:
                raise Violation("a view that hangs fails over", str(open_views))
            world.advance(wake_at)
            while world.mail:
                self._step(world.mail.popleft())
            self._step(None)

    def _step(self, event: ev.Event | None) -> None:
        now = self._world.now
        actions = self._core.expire(now) if event is None else self._core.step(event, now)
        check_nothing_was_skipped(self._core, now)
        self.result.trace.append((now, event, actions))
        for action in actions:
            match action:
                case Forward(request=request, attempt=1) if request in self._views:
                    self._begin_view(self._views[request], action)
                case Forward(request=request) if request in self._views:
                    # A second run answers at once. If it hung, it would use up further workers.
                    self._world.mail.append(ev.ReplyArrived(action.worker, _ANSWER))
                case Forward(request=request) if request in self._calls:
                    self._run_call(action)
                case AttemptFailed(request=request) if request in self._views:
                    self._judge_timeout(self._views[request])
                case Kill(worker):
                    self._world.mail.append(ev.WorkerLost(worker))
                case Cancel(lane):
                    self._world.mail.append(ev.ReplyArrived(lane, WorkerReply(Outcome.EXPIRED)))
                case Answer() | Refuse() | Forget() if action.request in self._calls:
                    self._on_call_ended(action.request)

    # --- a view -----------------------------------------------------------------------------------

    def _begin_view(self, view: _View, run: Forward) -> None:
        view.run, view.due_at = run, self._world.now + (self._own_s or _DEFAULT_S)
        self._compute(view)

    def _compute(self, view: _View) -> None:
        takes_s = self._track.duration_s(_GRID_S, _DEFAULT_S - _GRID_S)
        self._world.later(takes_s, partial(self._go_on, view))

    def _go_on(self, view: _View) -> None:
        if view.is_over:
            return
        if view.rounds_left:
            view.rounds_left -= 1
            for _ in self._track.repeat(1, _CALLS_MAX):
                self._call(view)
        elif not view.hangs:
            view.is_over = True
            self._world.mail.append(ev.ReplyArrived(view.run.worker, _ANSWER))

    def _judge_timeout(self, view: _View) -> None:
        if not view.is_over and self._world.now < view.due_at - TINY_S:
            raise Violation("a view that waits for its call runs once", str(view))
        view.is_over = True

    # --- its calls --------------------------------------------------------------------------------

    def _call(self, view: _View) -> None:
        end, takes_s = self._track.choice(list(CallEnd)), self._track.duration_s(_GRID_S, 75.0)
        self._sent += 1
        number = RequestId(self._sent)
        self._calls[number] = view, end, takes_s
        view.calls.add(number)
        view.due_at = view.due_at if self._own_s else inf
        timeout_s = takes_s if end is CallEnd.DEADLINE else None
        options = {"timeout_s": timeout_s, "once": True, "outer": view.run.request}
        self._world.mail.append(ev.RequestArrived(number, ClientId(b"%d" % number), **options))

    def _run_call(self, run: Forward) -> None:
        _, end, takes_s = self._calls[run.request]
        self._world.faults[end] += 1
        events = {
            CallEnd.ANSWER: ev.ReplyArrived(run.worker, _ANSWER),
            CallEnd.DEATH: ev.WorkerLost(run.worker),
            CallEnd.CANCEL: ev.RequestCancelled(run.request),
            CallEnd.CLIENT_GONE: ev.ClientGone(ClientId(b"%d" % run.request)),
        }
        if end in events:
            self._world.later(takes_s, partial(self._world.mail.append, events[end]))

    def _on_call_ended(self, call: RequestId) -> None:
        view, _, _ = self._calls.pop(call)
        view.calls.remove(call)
        if not view.calls:
            view.due_at = view.due_at if self._own_s else self._world.now + _DEFAULT_S
            self._compute(view)
