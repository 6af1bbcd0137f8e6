"""Each healthy item of a simulated batch is answered, and each rule for items is needed for it."""

import pytest

from tests.faults.mutants.planting import planted
from tests.faults.mutants.table import Mutant
from tests.faults.simulation.records.records import Violation
from tests.faults.simulation.worlds import worlds
from tests.faults.simulation.worlds.item_cluster import Harm
from tests.faults.simulation.worlds.items import Meanwhile, play_items
from tests.faults.simulation.worlds.world import End

CLOCK, WAITS = "scheduling/item_clock.py", "scheduling/wait_timers.py"
WRONG_RULES = [
    Mutant("a death costs time", CLOCK, ", AttemptFailure.DIED}", "}"),
    Mutant("a block costs time", CLOCK, " or is_neighbours", ""),
    Mutant(
        "loading costs time",
        "pools/all_pools.py",
        "self.loading.get(worker.slot, worker.is_ours)",
        "False",
    ),
    Mutant("an outage refuses early", WAITS, "if is_patient and", "if False and"),
    Mutant(
        "a block ends a short timeout",
        WAITS,
        "is_held_up = is_shared and",
        "is_held_up = False and",
    ),
    Mutant("a stop begins items to its end", "dispatcher.py", " * event.items_share", ""),
]


def test_each_healthy_item_is_answered_and_every_fault_occurs():
    results = [play_items(seed) for seed in range(200)]
    assert {seed: str(one.error) for seed, one in enumerate(results) if one.error} == {}
    assert {fault for one in results for fault in one.faults} == {*Harm, *Meanwhile, *End}


def test_the_campaign_draws_items():
    assert any("items" in worlds.play(seed).recording for seed in range(30))


@pytest.mark.parametrize("mutant", WRONG_RULES, ids=lambda mutant: mutant.name)
def test_a_wrong_rule_is_found(mutant):
    core = planted(mutant)
    assert any(isinstance(play_items(seed, core).error, Violation) for seed in range(200))
