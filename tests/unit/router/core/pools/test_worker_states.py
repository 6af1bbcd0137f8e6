"""The table of a worker's states and transitions."""

import pytest

from balancer.router.core.pools.worker_states import WORKER_TRANSITIONS, Signal, State
from tests.unit.router.core.steps import pools_of, up


def test_every_state_can_be_reached_from_down() -> None:
    reached = {State.DOWN}
    for _ in State:
        reached |= {end for (start, _), end in WORKER_TRANSITIONS.items() if start in reached}
    assert reached == set(State)


def test_every_signal_has_a_row_in_the_table() -> None:
    assert {signal for _, signal in WORKER_TRANSITIONS} == set(Signal)


def test_a_worker_can_be_lost_in_every_state_but_down() -> None:
    losable = {start for (start, signal), _ in WORKER_TRANSITIONS.items() if signal is Signal.LOST}
    assert losable == set(State) - {State.DOWN}


def test_a_move_without_a_row_in_the_table_raises() -> None:
    pools = pools_of("a")
    worker = up(pools, "a")
    for signal in (Signal.CONNECTED, Signal.READY, Signal.REPLIED, Signal.TIMED_OUT):
        with pytest.raises(KeyError):
            pools.move(worker, signal)
