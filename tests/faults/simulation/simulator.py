"""The main loop of the simulation: it plays one world to its end, with the real core in it.

The loop passes the world's events to the core, as the balancer's own loop would. It shows each step
to the checks, and then lets the simulated workers and launcher carry out the core's actions.

A world has three phases. First requests arrive and faults begin. Then the world *calms down*: no
new faults begin, and a few *probes* test that requests are answered again. Finally it is *at rest*:
no event and no timer is left, and the last checks run.

One tape makes all random decisions, so the same seed or the same tape always gives the same trace.
"""

from collections import Counter
from collections.abc import Iterator, Set
from dataclasses import dataclass, field
from hashlib import sha256
from random import Random

from balancer.protocol.vocabulary import AttemptFailure, Reason
from balancer.router.core.actions import Action, Hedge, Refuse
from balancer.router.core.dispatcher import Dispatcher
from balancer.router.core.events import DrainStarted, Event, RequestArrived, RequestsArrived
from tests.faults.simulation.checks.checkers import Checkers, Rest
from tests.faults.simulation.checks.range_checks import RangeWatch
from tests.faults.simulation.checks.run_checks import RunWatch
from tests.faults.simulation.checks.skipped_work import check_nothing_was_skipped
from tests.faults.simulation.records.core_model import arrivals_of
from tests.faults.simulation.records.records import Violation
from tests.faults.simulation.tape import Recording, Tape
from tests.faults.simulation.watchdog import watchdog
from tests.faults.simulation.worlds.clients import Clients
from tests.faults.simulation.worlds.fault_injection import FaultInjector, Links
from tests.faults.simulation.worlds.launcher import GOES_DOWN, Launcher
from tests.faults.simulation.worlds.range_launcher import RangeLauncher
from tests.faults.simulation.worlds.scenario import (
    Fault,
    Scenario,
    draw,
    perhaps_without_restarts,
    with_later_faults,
)
from tests.faults.simulation.worlds.tasks import Task
from tests.faults.simulation.worlds.world import START_AT, World

STEPS_MAX = 200_000
"""A world that needs more steps counts as never coming to rest. Most seeds need some hundred. Seed
6638 needs 40,683: its limits allow 1,000 strikes, and each of six requests kills so many workers.
"""
_SETTLES_IN_S = 20.0
"""The time from the last new fault to the first probe, and between probes. Frozen workers have
thawed by then, hanging ones were killed, and restarts are done."""
_DEFAULT_TIMES_S = 200.0
"""So much longer does a world with the default deadline and limit need to settle."""


@dataclass(slots=True, repr=False)
class Result:
    """What happened in one world. ``error`` is the first broken promise or exception, if any."""

    scenario: Scenario
    recording: Recording = field(default_factory=dict)
    trace: list[tuple[float, Event | None, list[Action]]] = field(default_factory=list)
    faults: Counter[str] = field(default_factory=Counter)
    outcomes: Counter[str] = field(default_factory=Counter)
    situations: set[str] = field(default_factory=set)
    """The names of the rare situations that the world has reached."""
    requests: int = 0
    virtual_s: float = 0.0
    error: Exception | None = None

    def __repr__(self) -> str:
        return f"<{self.error or 'no promise broken'}>"

    def lines(self) -> Iterator[str]:
        """Yield the trace as text. A step that handles timers is shown only if it had actions."""
        for now, event, actions in self.trace:
            if event is not None or actions:
                yield f"{now - START_AT:9.3f}  {event or 'time passes'}"
            yield from (f"{'':9}    -> {action}" for action in actions)

    def digest(self) -> str:
        return sha256("\n".join(self.lines()).encode()).hexdigest()


def play(seed: int, core: type[Dispatcher] = Dispatcher, ignored: Set[str] = frozenset()) -> Result:
    """Run one seed to its end, or to the first broken promise, which is in ``error``. The ignored
    situations are not looked for."""
    return Simulation(Tape(dice=Random(seed)), core, ignored=ignored).play()


def replay(recording: Recording, core: type[Dispatcher] = Dispatcher) -> Result:
    """Run a recorded tape in the same way."""
    return Simulation(Tape(recording), core).play()


class Simulation:
    """The balancer's loop with a simulated world around it. An instance can be played only once."""

    def __init__(
        self,
        tape: Tape,
        core: type[Dispatcher],
        scenario: Scenario | None = None,
        ignored: Set[str] = frozenset(),
    ) -> None:
        self._tape = tape
        self._scenario = scenario = scenario or perhaps_without_restarts(
            with_later_faults(draw(tape.track("scenario")), tape), tape
        )
        self._world = world = World(tape, scenario.grid_s)
        self._launcher = (RangeLauncher if scenario.ranges else Launcher)(world, scenario)
        self._links = Links(world, self._launcher)
        self._clients = Clients(world, scenario)
        settings = scenario.settings_with(scenario.ranges)
        self._dispatcher = core(scenario.limits, scenario.pools, settings)
        self._range_watch = RangeWatch(scenario) if scenario.ranges else None
        self._run_watch = RunWatch(self._launcher)
        self._checkers = Checkers(scenario, world.executions, ignored)
        self._pauses: list[tuple[float, float]] = []
        self._slow_step_s = 0.0
        # In some worlds a second core gets the same events. It must return the same actions, which
        # tests that the core is deterministic.
        is_doubled = tape.track("twin").chance(0.25)
        self._twin = core(scenario.limits, scenario.pools, settings) if is_doubled else None
        self.result = Result(scenario)

    def play(self) -> Result:
        """Run to the end or to the first error. Raise Stuck if one step does not end."""
        try:
            with watchdog(self.result.trace.__len__):
                self.run()
        except MemoryError:
            raise  # a lack of memory depends on the machine, so it is no finding
        # A core that crashes is as much a finding as one that breaks a promise.
        except Exception as error:
            self.result.error = error
        return self._finish()

    def run(self) -> None:
        self._prepare()
        while len(self.result.trace) < STEPS_MAX:
            wake_at = self._next_wake()
            if wake_at is None:
                self._check_at_rest()
                return
            if self._has_ended_with_streams():
                return
            self._world.advance(wake_at)
            self._turn()
        raise Violation("liveness", f"the world has not come to rest after {STEPS_MAX} steps")

    def _has_ended_with_streams(self) -> bool:
        """Return True if the core has drained, and only streams keep workers busy.

        A real balancer exits when it has drained. Without this test, a simulated pool with a range
        would wait for ever for the workers whose streams were open then.
        """
        core = self._dispatcher
        is_over = bool(self._scenario.ranges) and core.drained and self._world.next_at() is None
        busy = (
            [one for worker in core.pools.workers() for one in worker.at_work()] if is_over else []
        )
        return bool(busy) and all(one.attempt_timer is None for one in busy)

    def _finish(self) -> Result:
        result, world = self.result, self._world
        result.recording = self._tape.taken()
        result.faults = world.faults
        result.outcomes = self._checkers.outcomes
        result.situations = self._checkers.observer.reached
        result.requests = self._clients.sent
        result.virtual_s = world.now - START_AT
        return result

    def _prepare(self) -> None:
        world, scenario = self._world, self._scenario
        self._launcher.start()
        self._clients.start()
        FaultInjector(world, scenario, self._launcher).start()
        track = world.track("loop")
        if Fault.DRAIN in scenario.faults:
            world.later(track.duration_s(0.0, scenario.period_s), self._drain)
        if Fault.PAUSE in scenario.faults:
            for _ in track.repeat(0, 3):
                begin = START_AT + track.duration_s(0.0, scenario.period_s)
                self._pauses.append((begin, begin + track.duration_s(0.25, 3.0)))
        if Fault.SLOW_STEP in scenario.faults:
            self._slow_step_s = track.choice((0.0, 0.0001, 0.01))
            world.faults[Fault.SLOW_STEP] += self._slow_step_s > 0
        world.later(scenario.period_s, self._calm_down)

    def _drain(self) -> None:
        world, track = self._world, self._world.track("loop")
        world.faults[Fault.DRAIN] += 1
        world.mail.append(DrainStarted(track.duration_s(0.0, 5.0)))
        if track.chance(0.3):  # a second signal sets a new time for the drain
            world.later(track.duration_s(0.0, 2.0), self._drain)

    def _calm_down(self) -> None:
        self._world.is_quiet = True
        self._launcher.calm_down()
        if Fault.DRAIN not in self._scenario.faults:
            is_slow = Fault.DEFAULT_TIMES in self._scenario.faults
            settles_in_s = _SETTLES_IN_S + _DEFAULT_TIMES_S * is_slow
            self._world.later(settles_in_s, lambda: self._clients.probe(_SETTLES_IN_S))

    def _next_wake(self) -> float | None:
        """Return when the loop next has something to do, or None if never. A time that falls into a
        pause of the loop is moved to the end of the pause."""
        world = self._world
        if world.mail:
            return world.now
        wake_at, due_at = world.next_at(), self._dispatcher.next_deadline()
        if wake_at is None or (due_at is not None and due_at < wake_at):
            wake_at = due_at
        if wake_at is None:
            return None
        for begin, end in self._pauses:
            if begin <= wake_at < end:
                world.faults[Fault.PAUSE] += 1
                return end
        return wake_at

    def _turn(self) -> None:
        """Run one round of the balancer's loop: handle the waiting events, then the timers."""
        mail = self._world.mail
        for _ in range(self._scenario.batch_limit):
            if not mail:
                break
            event = self._together(mail.popleft())
            if self._links.is_heard(event):
                self._step(event)
        self._step(None)

    def _together(self, event: Event) -> Event:
        """Join a new request with those that follow it in the mail into one event, by chance."""
        mail, arrivals = self._world.mail, arrivals_of(event)
        while arrivals and mail and isinstance(mail[0], RequestArrived) and self._is_together():
            arrivals += arrivals_of(mail.popleft())
        return RequestsArrived(arrivals) if len(arrivals) > 1 else event

    def _is_together(self) -> bool:
        return self._world.track("mail").chance(0.7)

    def _step(self, event: Event | None) -> None:
        world, dispatcher = self._world, self._dispatcher
        now = world.now
        trace = self.result.trace
        trace.append((now, event, []))
        actions = dispatcher.expire(now) if event is None else dispatcher.step(event, now)
        trace[-1] = (now, event, actions)
        check_nothing_was_skipped(dispatcher, now)
        if self._twin is not None:
            again = self._twin.expire(now) if event is None else self._twin.step(event, now)
            if again != actions:
                raise Violation("P10 deterministic", f"{event} at {now} gives {again} elsewhere")
        self._run_watch.observe(event, actions)
        if self._range_watch is not None:
            self._range_watch.observe(now, event, actions, dispatcher.next_deadline())
        self._checkers.observe(
            now,
            event,
            actions,
            open_requests=dispatcher.open_requests,
            next_deadline=dispatcher.next_deadline(),
            is_drained=dispatcher.drained,
        )
        for action in actions:
            if isinstance(action, Task):
                self._links.forward(action)
            elif isinstance(action, Hedge):
                self._links.forward(action.forward)
            else:
                self._launcher.perform(action)
        if self._slow_step_s:
            world.advance(now + self._slow_step_s)

    def _check_at_rest(self) -> None:
        trace = self.result.trace
        scenario = self._scenario
        if self._range_watch is not None:
            self._range_watch.check_at_rest()
        # The probes must be answered, with some exceptions. A probe names no route, and if pools
        # have routes, none may serve it. And where faults last, requests with long deadlines may
        # still kill workers, so that a probe is refused after a short ``revive_grace_s``.
        may_be_refused = scenario.is_lasting and scenario.limits.revive_grace_s is not None
        probes = [] if scenario.settings or may_be_refused else self._clients.probes
        actions = [one for *_, actions in trace for one in actions]
        # A large backlog may outlast the first probe. Each step checks that the queue is full.
        refusals = [one for one in actions if isinstance(one, Refuse)]
        no_room = {one.request for one in refusals if one.reason is Reason.QUEUE_FULL}
        probes = [probe for probe in probes if probe.request not in no_room]
        if self._world.faults[GOES_DOWN]:
            # The core is not told that such a worker will not be back, so it may hold a suspect.
            held = {one.request for one in actions if _has_waited_after_a_loss(one)}
            probes = [probe for probe in probes if probe.request not in held]
        if scenario.ranges:
            too_late = {one.request for one in actions if _had_no_time_for_starts(one)}
            probes = [probe for probe in probes if probe.request not in too_late]
        self._checkers.check_at_rest(
            Rest(
                next_deadline=self._dispatcher.next_deadline(),
                once=[e.request for _, event, _ in trace for e in arrivals_of(event) if e.once],
                runs_in=self._world.runs_in,
                probes={probe.request: probe.sent_at for probe in probes},
                is_full=not self._scenario.is_lasting,
            )
        )


def _has_waited_after_a_loss(action: Action) -> bool:
    """Return True if the action is the 504 of a request that has lost a worker."""
    if not isinstance(action, Refuse) or action.reason is not Reason.DEADLINE:
        return False
    return any(one.why in (AttemptFailure.DIED, AttemptFailure.TIMEOUT) for one in action.tried)


def _had_no_time_for_starts(action: Action) -> bool:
    """Return True if the action refuses a request that may have waited too long for workers to
    start.

    One start may take longer than ``queue_timeout_s``. A request that workers decline may need one
    start after another, and these may take longer than ``deadline_max_s``.
    """
    if not isinstance(action, Refuse):
        return False
    was_declined = any(one.why is AttemptFailure.EMPTY for one in action.tried)
    is_late = action.reason is Reason.DEADLINE and was_declined
    return is_late or action.reason is Reason.QUEUE_TIMEOUT
