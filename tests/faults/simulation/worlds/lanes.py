"""Worlds in which workers take several requests at once, with streams and cancelled requests."""

from dataclasses import dataclass, replace
from functools import partial
from random import Random

from balancer.protocol.vocabulary import CHUNK_STATUS, Batching, WorkerId
from balancer.router.core.actions import Cancel
from balancer.router.core.dispatcher import Dispatcher
from balancer.router.core.events import ChunkArrived, Event, WorkerConnected, WorkerReady
from tests.faults.simulation.checks.lane_checks import (
    LaneCheckers,
    check_awaited_runs,
    check_core_at_rest,
)
from tests.faults.simulation.simulator import Result
from tests.faults.simulation.tape import Tape, Track
from tests.faults.simulation.worlds.cancelling import plan_cancellations
from tests.faults.simulation.worlds.lane_processes import LaneFault, LaneLinks, LaneProcess
from tests.faults.simulation.worlds.processes import Process
from tests.faults.simulation.worlds.scenario import Fault, Scenario, draw, with_later_faults
from tests.faults.simulation.worlds.streaming import StreamingSimulation


def play_lanes(seed: int, core: type[Dispatcher] = Dispatcher) -> Result:
    """Run the world of this seed with concurrency."""
    return LaneSimulation(Tape(dice=Random(seed)), core).play()


@dataclass(frozen=True, slots=True, kw_only=True)
class Concurrency:
    """The settings that a world with lanes draws in addition to its scenario."""

    lanes: dict[str, int]
    """The number of lanes of each pool's processes. The first pool always has several."""
    pools_with_threads: frozenset[str] = frozenset()
    is_mixed: bool = False
    """Some processes have another number of lanes than their pool, as during a reload."""
    may_block: bool = False
    has_closings: bool = False
    has_streams: bool = False
    has_cancellations: bool = False
    has_supervisors: bool = False
    """True if the workers that our launcher has not started can be killed, too."""
    task_timeout_s: float | None = None


def draw_concurrency(dice: Track, pools: tuple[str, ...]) -> Concurrency:
    return Concurrency(
        lanes={pool: dice.choice((2, 3, 8) if pool == pools[0] else (1, 2, 8)) for pool in pools},
        pools_with_threads=frozenset(pool for pool in pools if dice.chance(0.4)),
        is_mixed=dice.chance(0.2),
        may_block=dice.chance(0.5),
        has_closings=dice.chance(0.3),
        has_streams=dice.chance(0.3),
        has_cancellations=dice.chance(0.2),
        has_supervisors=dice.chance(0.5),
        task_timeout_s=dice.choice((0.75, 3.0)) if dice.chance(0.15) else None,
    )


def draw_lane_scenario(tape: Tape) -> Scenario:
    """Draw a scenario for lanes. Requests must meet in one process, so there are always bursts, and
    poison is more frequent."""
    scenario = with_later_faults(draw(tape.track("scenario")), tape)
    faults = scenario.faults
    if tape.track("concurrency").chance(0.4) and not scenario.is_lasting:
        faults |= {Fault.POISON}
    return replace(scenario, faults=faults, bursts=(*scenario.bursts, 4, 8))


class LaneSimulation(StreamingSimulation):
    """A world in which the processes of some pools have lanes."""

    def __init__(
        self,
        tape: Tape,
        core: type[Dispatcher],
        scenario: Scenario | None = None,
        concurrency: Concurrency | None = None,
    ) -> None:
        super().__init__(tape, core, scenario or draw_lane_scenario(tape))
        self._dice = self._world.track("lanes")
        self._concurrency = concurrency or draw_concurrency(self._dice, self._scenario.pools)
        self._checkers = LaneCheckers(self._scenario, self._world.executions)
        self._links = LaneLinks(self._world, self._launcher)
        self._launcher.new_process = self._new_process

    def _new_process(self, world, scenario, worker: WorkerId, pool: str, *others) -> Process:
        drawn = self._concurrency
        lanes = (
            self._dice.choice((drawn.lanes[pool], 1, 4)) if drawn.is_mixed else drawn.lanes[pool]
        )
        if lanes == 1:
            return Process(world, scenario, worker, pool, *others)
        return LaneProcess(
            *(world, scenario, worker, pool, *others),
            lanes=lanes,
            has_threads=pool in drawn.pools_with_threads,
            may_block=drawn.may_block,
        )

    def _prepare(self) -> None:
        super()._prepare()
        if self._concurrency.has_cancellations:
            plan_cancellations(self._world, self._scenario, self._clients)
        for _ in self._dice.repeat(1, 6) if self._concurrency.has_closings else ():
            delay_s = self._dice.duration_s(0.0, self._scenario.period_s)
            self._world.later(delay_s, partial(self._close_process, self._dice.below(60)))

    def _plan_streams(self) -> None:
        if self._concurrency.has_streams:
            super()._plan_streams()

    def _close_process(self, pick: int) -> None:
        current = self._launcher.current.values()
        ready = [one for one in current if isinstance(one, LaneProcess) and one.is_ready]
        if ready:
            self._world.faults[LaneFault.CLOSING] += 1
            ready[pick % len(ready)].leave()

    def _step(self, event: Event | None) -> None:
        steps = len(self.result.trace)
        super()._step(self._completed(event))
        check_awaited_runs(self._checkers.lane_model, self._dispatcher)
        for _, told, actions in self.result.trace[steps:]:
            for action in actions:
                if isinstance(action, Cancel):
                    self._links.cancel(action)
            is_chunk = isinstance(told, ChunkArrived) and told.reply.status == CHUNK_STATUS
            if is_chunk and self._checkers.lane_model.is_cancelled(told.worker):
                self._end(told.worker)  # the chunk was sent before the cancellation arrived

    def _completed(self, event: Event | None) -> Event | None:
        """Add to the event what the plain launcher does not know: a worker's lanes, task timeout
        and supervisor."""
        drawn = self._concurrency
        if isinstance(event, WorkerConnected) and self._launcher.is_static(event.worker.slot):
            can_kill = drawn.has_supervisors
            return replace(event, has_supervisor=can_kill, takes_kill_orders=can_kill)
        if isinstance(event, WorkerReady):
            process = self._launcher.processes[event.worker]
            if isinstance(process, LaneProcess):
                is_limited = drawn.task_timeout_s is not None and not self._scenario.is_lasting
                timeouts_s = {"": drawn.task_timeout_s} if is_limited else None
                return WorkerReady(event.worker, Batching.NONE, timeouts_s, process.lanes)
        return event

    def _check_at_rest(self) -> None:
        super()._check_at_rest()
        check_core_at_rest(self._checkers.lane_model, self._dispatcher, self._scenario)
