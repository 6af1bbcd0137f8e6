"""The checkers notice a broken core."""

import pytest

from tests.faults.simulation.broken_cores import BROKEN, TakesKillForEnd
from tests.faults.simulation.report import kind_of
from tests.faults.simulation.simulator import play
from tests.faults.simulation.situations.situations import names
from tests.faults.simulation.worlds.streaming import play_streaming

FIRST_SEEDS = {
    "work that is done is done again": 20,
    "a drain that does not end": 20,
}
"""The first seed to play, for the mistakes that few seeds show."""


@pytest.mark.parametrize("bug", BROKEN)
def test_a_broken_core_is_caught(bug):
    (promise, core), first = BROKEN[bug], FIRST_SEEDS.get(bug, 0)
    errors = (play(seed, core, set(names())).error for seed in range(first, first + 60))
    assert promise in map(kind_of, errors)


def test_the_processes_show_two_runs_at_once_without_a_model():
    """The worlds with streams have no model of the core, so only ``RunWatch`` can object."""
    errors = (play_streaming(seed, TakesKillForEnd).error for seed in range(60))
    assert "one run at a time" in map(kind_of, errors)
