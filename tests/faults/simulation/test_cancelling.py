"""Simulated clusters whose clients cancel requests, and proof that the checks notice a mistake."""

from collections.abc import Callable

import pytest

from balancer.router.core.actions import Forget, Kill
from balancer.router.core.dispatcher import Dispatcher
from balancer.router.core.events import RequestCancelled
from tests.faults.simulation.broken_cores import deaf_to, without
from tests.faults.simulation.simulator import Result
from tests.faults.simulation.worlds.cancelling import play_cancelling


def test_no_promise_is_broken_by_cancelling() -> None:
    results = [play_cancelling(seed) for seed in range(150)]
    assert {seed: str(r.error) for seed, r in enumerate(results) if r.error is not None} == {}
    assert count(results, lambda actions: [Forget] == actions) > 100
    assert count(results, lambda actions: actions[:2] == [Forget, Kill]) > 100


def count(results: list[Result], is_meant: Callable[[list[type]], bool]) -> int:
    """Return how many cancellations had such actions."""
    return sum(
        is_meant([type(action) for action in actions])
        for result in results
        for _, event, actions in result.trace
        if isinstance(event, RequestCancelled)
    )


@pytest.mark.parametrize("core", [deaf_to(RequestCancelled), without(Kill)])
def test_a_core_that_does_not_stop_the_work_is_caught(core: type[Dispatcher]) -> None:
    errors = (play_cancelling(seed, core).error for seed in range(60))
    assert any(getattr(error, "promise", None) == "cancel" for error in errors)
