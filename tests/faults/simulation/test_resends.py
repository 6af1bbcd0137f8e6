"""A simulated call never runs beside its earlier run, whatever it finds when it is sent again."""

import pytest

from tests.faults.mutants.planting import hunt
from tests.faults.mutants.table import MUTANTS
from tests.faults.simulation.resends.calls import Finds, Kind
from tests.faults.simulation.resends.clients import Cut
from tests.faults.simulation.resends.world import RESTART, play_resends
from tests.faults.simulation.worlds import worlds


def test_no_promise_is_broken_and_every_situation_occurs():
    results = [play_resends(seed) for seed in range(150)]
    assert {seed: str(one.error) for seed, one in enumerate(results) if one.error} == {}
    assert {fault for one in results for fault in one.faults} == {*Cut, *Kind, *Finds, RESTART}


def test_the_campaign_draws_resent_calls():
    assert any("resends" in worlds.play(seed).recording for seed in range(20))


def test_the_tape_of_such_a_world_replays_it():
    result = play_resends(1)
    assert worlds.replay(result.recording).digest() == result.digest()


@pytest.mark.parametrize(
    "name",
    [
        "resent: a call never finds its run",
        "resent: inherited runs are ignored",
        "resent: killed runs are ignored",
    ],
)
def test_a_planted_bug_is_caught_by_an_overlap(name):
    [mutant] = [one for one in MUTANTS if one.name == name]
    assert hunt(mutant, seeds=100).checker == "runs of a call never overlap"
