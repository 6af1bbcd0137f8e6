"""A few seeds of each kind of simulated world. ``python -m tests.faults.simulation`` plays many."""

import pytest

from tests.faults.simulation.simulator import play
from tests.faults.simulation.worlds.cancelling import play_cancelling
from tests.faults.simulation.worlds.lanes import play_lanes
from tests.faults.simulation.worlds.ranges import play_ranges
from tests.faults.simulation.worlds.streaming import play_streaming


@pytest.mark.slow
@pytest.mark.parametrize(
    ("play_seed", "seeds"),
    [(play, 25), (play_cancelling, 5), (play_streaming, 10), (play_lanes, 10), (play_ranges, 10)],
)
def test_no_promise_is_broken(play_seed, seeds):
    for seed in range(seeds):
        result = play_seed(seed)
        assert result.error is None, f"{play_seed.__name__}({seed})"
        assert result.requests
