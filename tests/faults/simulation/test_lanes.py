"""Simulated clusters whose workers take several requests at once. ``tests/faults/mutants`` has the
proof that their checks notice mistakes."""

from dataclasses import replace
from random import Random

import pytest

from balancer.protocol.default_limits import Limits
from balancer.router.core.actions import Answer, Refuse
from balancer.router.core.dispatcher import Dispatcher
from tests.faults.simulation import simulator
from tests.faults.simulation.tape import Tape
from tests.faults.simulation.worlds import worlds
from tests.faults.simulation.worlds.lane_processes import LaneFault
from tests.faults.simulation.worlds.lanes import Concurrency, LaneSimulation, play_lanes
from tests.faults.simulation.worlds.scenario import Fault, draw


def test_no_promise_is_broken_and_every_fault_occurs() -> None:
    results = [play_lanes(seed) for seed in range(100)]
    assert {seed: str(r.error) for seed, r in enumerate(results) if r.error is not None} == {}
    assert {fault for result in results for fault in result.faults} >= {*LaneFault, "chunks"}


def test_the_campaign_draws_lanes_for_some_seeds_and_leaves_the_others_as_they_are() -> None:
    results = [worlds.play(seed) for seed in range(12)]
    with_lanes = [result for result in results if "world" in result.recording]
    assert 0 < len(with_lanes) < len(results)
    for seed, result in enumerate(results):
        assert worlds.replay(result.recording).digest() == result.digest()
        if result.recording.keys().isdisjoint({"world", "ranges", "items", "views", "resends"}):
            assert simulator.play(seed).digest() == result.digest()


@pytest.mark.gate_takes_each_value
@pytest.mark.parametrize("has_threads", [False, True])
@pytest.mark.parametrize("workers", [1, 2, 4])
def test_only_the_requests_fail_that_crash_block_or_never_end(workers, has_threads):
    scenario = replace(
        draw(Tape().track("scenario")),  # an empty tape gives the simplest scenario
        slots=tuple((f"a{number}", "a") for number in range(1, workers + 1)),
        limits=Limits(deadline_s=300.0, try_timeout_s=10.0, max_body_bytes=100),
        faults=frozenset({Fault.POISON}),
        bursts=(4,),
    )
    threads = frozenset({"a"} if has_threads else ())
    # A request that may have blocked the only process does not run again.
    may_block = workers > 1 or not has_threads
    concurrency = Concurrency(lanes={"a": 8}, pools_with_threads=threads, may_block=may_block)
    for seed in range(5):
        result = LaneSimulation(Tape(dice=Random(seed)), Dispatcher, scenario, concurrency).play()
        assert result.error is None
        ends = [one for *_, actions in result.trace for one in actions]
        assert all(one.request % 7 for one in ends if isinstance(one, Answer))
        assert [one for one in ends if isinstance(one, Refuse) and one.request % 7] == []
