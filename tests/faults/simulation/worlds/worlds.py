"""Choose the kind of world for a seed: a batch of items, views that call a model, resent calls, or
requests with or without lanes, and with or without ranges."""

from collections.abc import Set
from random import Random

from balancer.router.core.dispatcher import Dispatcher
from tests.faults.simulation.resends.world import ResendSimulation
from tests.faults.simulation.simulator import Result, Simulation
from tests.faults.simulation.tape import Recording, Tape
from tests.faults.simulation.worlds.items import ItemSimulation
from tests.faults.simulation.worlds.lanes import LaneSimulation
from tests.faults.simulation.worlds.ranges import simulation_with_ranges
from tests.faults.simulation.worlds.views import ViewSimulation

_SHARE_WITH_ITEMS = 0.15
_SHARE_WITH_VIEWS = 0.05
_SHARE_WITH_RESENDS = 0.25
_SHARE_WITH_LANES = 0.25
_SHARE_WITH_RANGES = 0.25


def play(seed: int, core: type[Dispatcher] = Dispatcher, ignored: Set[str] = frozenset()) -> Result:
    """Run one seed, of whatever kind. The ignored situations are not looked for."""
    return _simulation(Tape(dice=Random(seed)), core, ignored).play()


def replay(recording: Recording, core: type[Dispatcher] = Dispatcher) -> Result:
    """Run a recorded tape in the same way."""
    return _simulation(Tape(recording), core, frozenset()).play()


def _simulation(
    tape: Tape, core: type[Dispatcher], ignored: Set[str]
) -> Simulation | ItemSimulation | ViewSimulation | ResendSimulation:
    # These draws have their own random generators. So a seed for which all of them fail gives the
    # same world as in ``simulator.play``.
    if tape.track("items", is_apart=True, salt="items").chance(_SHARE_WITH_ITEMS):
        return ItemSimulation(tape, core)
    if tape.track("views", is_apart=True, salt="views").chance(_SHARE_WITH_VIEWS):
        return ViewSimulation(tape, core)
    # With this salt, the seeds that tests name for an earlier bug keep the worlds that found it.
    if tape.track("resends", is_apart=True, salt="resends841").chance(_SHARE_WITH_RESENDS):
        return ResendSimulation(tape, core)
    has_lanes = tape.track("world", is_apart=True).chance(_SHARE_WITH_LANES)
    if tape.track("ranges", is_apart=True, salt="ranges").chance(_SHARE_WITH_RANGES):
        return simulation_with_ranges(tape, core, has_lanes=has_lanes, ignored=ignored)
    if has_lanes:
        return LaneSimulation(tape, core)
    return Simulation(tape, core, ignored=ignored)
