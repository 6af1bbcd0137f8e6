"""Draw the traits that all processes of one slot share."""

from balancer.protocol.vocabulary import Batching
from tests.faults.simulation.tape import Track
from tests.faults.simulation.worlds.scenario import Behaviour, Scenario


def draw_fixed_behaviour(scenario: Scenario, track: Track, pool: str) -> Behaviour | None:
    """Return what the slot's workers do with every attempt, or None if that is drawn each time."""
    if pool == scenario.slow_pool:
        return Behaviour.NEAR_TIMEOUT
    if scenario.behaviours and track.chance(0.2):
        return track.choice(scenario.behaviours)
    return None


def draw_batching(scenario: Scenario, track: Track, pool: str, *, is_static: bool) -> Batching:
    """Return how the slot's workers handle a batch. Most remote workers are other programs than
    ours, and take no batches."""
    if is_static and not track.chance(0.2):
        return Batching.NONE
    return scenario.batching[pool]
