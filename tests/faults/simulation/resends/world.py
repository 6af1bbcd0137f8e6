"""The main loop of a world with resent calls: one balancer after another, between the clients and
the cluster."""

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from random import Random

from balancer.protocol.default_limits import Limits
from balancer.protocol.pool_settings import PoolSettings
from balancer.protocol.vocabulary import Batching, RequestId
from balancer.router.core import events as ev
from balancer.router.core.actions import Answer, AttemptFailed, Forget, Refuse
from balancer.router.core.dispatcher import Dispatcher
from tests.faults.simulation.checks.skipped_work import check_nothing_was_skipped
from tests.faults.simulation.records.core_model import arrivals_of
from tests.faults.simulation.records.records import Violation
from tests.faults.simulation.resends.calls import LIMIT_S, Call, Finds
from tests.faults.simulation.resends.clients import Clients
from tests.faults.simulation.resends.cluster import POOL, Cluster, WorkerKind
from tests.faults.simulation.simulator import Result
from tests.faults.simulation.tape import Tape, Track
from tests.faults.simulation.watchdog import watchdog
from tests.faults.simulation.worlds.scenario import draw
from tests.faults.simulation.worlds.world import START_AT, World

RESTART = "restart of the balancer"
_GRID_S = 0.05
_RESTS_AFTER_S = 1000.0
"""A world is at rest long before this time, even if all its calls hang in turn."""
_SLACK_S = 1.0
"""How long the balancer may need to learn of a run's end, and to find a worker that is alive."""


def play_resends(seed: int, core: type[Dispatcher] = Dispatcher) -> Result:
    """Run the world with resent calls of this seed."""
    tape = Tape(dice=Random(seed))
    tape.track("resends", is_apart=True).chance(1)  # so that a replay draws this kind of world
    return ResendSimulation(tape, core).play()


def _draw_kind(track: Track) -> WorkerKind:
    lanes, is_app = track.choice((1, 1, 3)), track.chance(0.15)
    batching = Batching.WHOLE if lanes == 1 and not is_app and track.chance(0.5) else Batching.NONE
    return WorkerKind(lanes, track.chance(0.4), batching, is_app, stops_first=track.chance(0.25))


@dataclass
class _Copy:
    """A request that the balancer has got, and has not ended."""

    call: Call
    resent: int
    arrived_at: float
    has_failed: bool = False
    """True after a failed attempt. The request may then have to avoid a free worker."""


class ResendSimulation:
    """Some calls, and the cuts, restarts, deaths and replacements that happen during them."""

    def __init__(self, tape: Tape, core: type[Dispatcher]) -> None:
        self._tape, self._core = tape, core
        self._world = world = World(tape, _GRID_S)
        track = world.track("setup")
        self._kind = _draw_kind(track)
        slots = [f"{POOL}{number + 1}" for number in track.repeat(1, 4)]
        batch_max = 4 if self._kind.batching is Batching.WHOLE else 1
        # Without ejection, a worker that runs nothing can take a call.
        self._limits = Limits(try_timeout_s=LIMIT_S, batch_max=batch_max, ejection_s=None)
        period_s = track.choice((2.0, 8.0))
        self._clients = Clients(world, period_s, self._kind.is_app)
        self._cluster = Cluster(world, self._kind, slots, self._step, self._clients.call_of)
        self._dispatcher: Dispatcher | None = None
        self._open: dict[RequestId, _Copy] = {}
        self._latest: dict[Call, int] = {}
        """The highest ``resent`` of each call that the present balancer has got."""
        self._plan_faults(world.track("faults"), slots, period_s + 2 * LIMIT_S)
        places = tuple((slot, POOL) for slot in slots)
        scenario = replace(draw(Tape().track("scenario")), limits=self._limits, slots=places)
        self.result = Result(scenario, faults=world.faults, requests=len(self._clients.calls))

    def _plan_faults(self, track: Track, slots: list[str], period_s: float) -> None:
        def plan(fault: Callable[..., None], *arguments: object) -> None:
            self._world.later(track.duration_s(0.0, period_s), partial(fault, *arguments))

        for _ in track.repeat(0, 10):
            plan(self._clients.cut_one)
        for _ in track.repeat(0, track.choice((0, 4))):
            plan(self._restart, track.duration_s(0.0, 1.0))
        for _ in track.repeat(0, 3):
            plan(track.choice((self._cluster.replace, self._cluster.crash)), track.choice(slots))

    def play(self) -> Result:
        """Run until the world is at rest, or to the first error."""
        try:
            with watchdog(self.result.trace.__len__):
                self._run()
        except MemoryError:
            raise
        except Exception as error:
            self.result.error = error
        self.result.recording = self._tape.taken()
        self.result.virtual_s = self._world.now - START_AT
        return self.result

    def _run(self) -> None:
        world = self._world
        self._start_balancer()
        while world.now < START_AT + _RESTS_AFTER_S:
            timer_at = self._dispatcher and self._dispatcher.next_deadline()
            if not (due := [at for at in (world.next_at(), timer_at) if at]):
                break
            self._check_waits(min(due))
            world.advance(min(due))
            self._read_mail()
            self._step(None)
        calls = [call for call in self._clients.calls if not call.is_over]
        if left := [*calls, *self._open.values(), *self._cluster.runs(), *due]:
            raise Violation("each call ends", f"{left} are left; {self._kind}")

    def _start_balancer(self) -> None:
        settings = {POOL: PoolSettings(stops_first=self._kind.stops_first)}
        self._dispatcher = self._core(self._limits, [POOL], settings)
        self._cluster.meet_balancer()

    def _restart(self, down_s: float) -> None:
        if self._dispatcher is not None:
            self._world.faults[RESTART] += 1
            self._dispatcher, self._open, self._latest = None, {}, {}
            self._world.mail.clear()
            self._cluster.lose_balancer()
            self._clients.lose_balancer()
            self._world.later(down_s, self._start_balancer)
            self._world.later(down_s, self._clients.meet_balancer)

    def _read_mail(self) -> None:
        """Pass on what the clients have sent. By chance, new requests arrive together."""
        mail, track = self._world.mail, self._world.track("mail")
        while mail:
            event = mail.popleft()
            group = arrivals_of(event)
            while group and mail and arrivals_of(mail[0]) and track.chance(0.7):
                group += (mail.popleft(),)
            for arrival in group:
                self._note(arrival)
            self._step(ev.RequestsArrived(group) if len(group) > 1 else event)

    def _note(self, arrival: ev.RequestArrived) -> None:
        """Record a request that arrives, and count what it finds."""
        call, faults = self._clients.call_of(arrival.request), self._world.faults
        if arrival.resent < self._latest.get(call, 0):
            faults[Finds.LATER_COPY] += 1
        elif arrival.resent:
            finds = [call.kind, self._cluster.situation_of(call.run) if call.run else Finds.NO_RUN]
            finds += [Finds.RESENT_BEFORE] * (call in self._latest)
            finds += [Finds.OPEN_COPY for copy in self._open.values() if copy.call is call]
            faults.update(finds)
            self._latest[call] = arrival.resent
        self._open[arrival.request] = _Copy(call, arrival.resent, self._world.now)

    def _step(self, event: ev.Event | None, answered: Sequence[Call] = ()) -> None:
        """Call the core, if a balancer is up. ``answered`` are the calls whose results the event
        brings."""
        now, core = self._world.now, self._dispatcher
        if core is None:
            return
        owed = [id for id, copy in self._open.items() if copy.call in answered and copy.resent]
        self.result.trace.append((now, event, actions := []))
        actions += core.expire(now) if event is None else core.step(event, now)
        check_nothing_was_skipped(core, now)
        answers = [action.request for action in actions if isinstance(action, Answer)]
        if not self._kind.is_app and not {*owed} <= {*answers}:
            raise Violation("a run that can answer is not repeated", f"{event} is not for {owed}")
        for action in actions:
            if isinstance(action, Answer | Refuse | Forget):
                self._open.pop(action.request, None)
            if isinstance(action, Answer | Refuse):
                self.result.outcomes[getattr(action, "reason", "answer")] += 1
                self._clients.take(action)
            elif isinstance(action, AttemptFailed) and action.request in self._open:
                self._open[action.request].has_failed = True
            else:
                self._cluster.perform(action)

    def _check_waits(self, until: float) -> None:
        """Object if a resent call that has no run would wait beside a free worker until then."""
        for copy in self._open.values():
            if copy.resent and copy.call.run is None and not copy.has_failed:
                since = max(copy.arrived_at, copy.call.run_ended_at, self._cluster.idle_since())
                if until > since + _SLACK_S:
                    raise Violation("a resent call waits only for its own run", str(copy))
