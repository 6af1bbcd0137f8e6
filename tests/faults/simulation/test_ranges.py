"""Simulated clusters whose pools have ranges. ``tests/faults/mutants`` has the proof that their
checks notice mistakes."""

from balancer.router.core.actions import AskIdle, StartWorker, StopWorker
from tests.faults.simulation.worlds import worlds
from tests.faults.simulation.worlds.range_launcher import RangeFault
from tests.faults.simulation.worlds.ranges import play_ranges


def test_no_promise_is_broken_and_every_fault_occurs() -> None:
    results = [play_ranges(seed) for seed in range(60)]
    assert {seed: str(r.error) for seed, r in enumerate(results) if r.error is not None} == {}
    assert {fault for result in results for fault in result.faults} >= {*RangeFault}
    actions = {type(one) for result in results for *_, actions in result.trace for one in actions}
    assert actions >= {StartWorker, AskIdle, StopWorker}


def test_the_campaign_draws_ranges_with_and_without_lanes() -> None:
    recordings = [worlds.play(seed).recording for seed in range(20)]
    assert len({("ranges" in one, "world" in one) for one in recordings}) == 4
