"""The worlds of the campaign. Each seed draws whether its workers have lanes."""

from collections.abc import Set
from random import Random

from balancer.core.dispatcher import Dispatcher
from tests.simulation.lanes import LaneSimulation
from tests.simulation.simulator import Result, Simulation
from tests.simulation.tape import Recording, Tape

_SHARE_WITH_LANES = 0.25


def play(seed: int, core: type[Dispatcher] = Dispatcher, ignored: Set[str] = frozenset()) -> Result:
    """Run one seed, with or without lanes. The ignored situations are not looked for."""
    return _simulation(Tape(dice=Random(seed)), core, ignored).play()


def replay(recording: Recording, core: type[Dispatcher] = Dispatcher) -> Result:
    """Run a recorded tape in the same way."""
    return _simulation(Tape(recording), core, frozenset()).play()


def _simulation(tape: Tape, core: type[Dispatcher], ignored: Set[str]) -> Simulation:
    # This draw has its own dice, so a seed without lanes is the same as in ``simulator.play``.
    if tape.lane("world", is_apart=True).chance(_SHARE_WITH_LANES):
        return LaneSimulation(tape, core)
    return Simulation(tape, core, ignored=ignored)
