"""Worlds in which some pools have a range of workers, with or without lanes."""

from collections.abc import Mapping, Set
from dataclasses import replace
from random import Random

from balancer.protocol.pool_settings import WorkerRange
from balancer.router.core.dispatcher import Dispatcher
from tests.faults.simulation.simulator import Result, Simulation
from tests.faults.simulation.situations.situations import names
from tests.faults.simulation.tape import Tape, Track
from tests.faults.simulation.worlds.lanes import (
    LaneSimulation,
    draw_concurrency,
    draw_lane_scenario,
)
from tests.faults.simulation.worlds.range_launcher import RangeFault
from tests.faults.simulation.worlds.scenario import (
    SCALE_DOWN_AFTER_S,
    Scenario,
    draw,
    with_later_faults,
)


def play_ranges(seed: int, core: type[Dispatcher] = Dispatcher) -> Result:
    """Run the world of this seed with ranges. Every third has lanes, too."""
    tape = Tape(dice=Random(seed))
    return simulation_with_ranges(tape, core, has_lanes=seed % 3 == 2, ignored=set(names())).play()


def simulation_with_ranges(
    tape: Tape, core: type[Dispatcher], *, has_lanes: bool, ignored: Set[str]
) -> Simulation:
    if not has_lanes:
        scenario = with_later_faults(draw(tape.track("scenario")), tape)
        return Simulation(tape, core, _with_ranges(scenario, tape.track("bounds"), {}), ignored)
    scenario = draw_lane_scenario(tape)
    concurrency = draw_concurrency(tape.track("lanes", scenario.grid_s), scenario.pools)
    scenario = _with_ranges(scenario, tape.track("bounds"), concurrency.lanes)
    return LaneSimulation(tape, core, scenario, concurrency)


def _with_ranges(scenario: Scenario, dice: Track, lanes: Mapping[str, int]) -> Scenario:
    """Give one pool a range, and perhaps other pools. Each such pool gets new slots."""
    first = dice.choice(scenario.pools)
    pools = [pool for pool in scenario.pools if pool == first or dice.chance(0.5)]
    slots = [(slot, pool) for slot, pool in scenario.slots if pool not in pools]
    ranges = {}
    for pool in pools:
        least = dice.choice((0, 0, 1, 2))
        most = least + dice.between(1, 4)
        slots += [(f"{pool}{number}", pool) for number in range(1, most + 1)]
        ranges[pool] = WorkerRange(least, lanes.get(pool, 1))
    return replace(
        scenario,
        limits=replace(scenario.limits, scale_down_after_s=dice.choice(SCALE_DOWN_AFTER_S)),
        slots=tuple(slots),
        ranges=ranges,
        range_faults=frozenset(fault for fault in RangeFault if dice.chance(0.4)),
    )
