"""What is peculiar to the workers of one slot, whichever process fills it."""

from balancer.core.events import Batching
from tests.faults.simulation.tape import Track
from tests.faults.simulation.worlds.scenario import Behaviour, Scenario


def draw_fixed_behaviour(scenario: Scenario, track: Track, pool: str) -> Behaviour | None:
    """What they do with every try; None for those that have good and bad moments."""
    if pool == scenario.slow_pool:
        return Behaviour.NEAR_TIMEOUT
    if scenario.behaviours and track.chance(0.2):
        return track.choice(scenario.behaviours)
    return None


def draw_batching(scenario: Scenario, track: Track, pool: str, *, is_static: bool) -> Batching:
    """Most static workers are no work of our runtime, and know of no batches."""
    if is_static and not track.chance(0.2):
        return Batching.NONE
    return scenario.batching[pool]
