"""The protections cost a healthy pool at most one queue of requests, and one worker. A range costs
no request that has time for a start."""

import pytest

from tests.faults.mutants.planting import planted
from tests.faults.mutants.table import Mutant
from tests.faults.simulation import fault_harm, item_harm
from tests.faults.simulation.harm import harm_of, harm_of_range, random_load

HARMFUL = [
    Mutant(
        "sheds without being behind",
        "scheduling/scheduler.py",
        "pool.backlog and sheds(batch[0], pool, queue.all_for(worker), self._requests, now):",
        "now - batch[0].arrived_at > batch[0].timeout_s / 2:\n"
        "                self._requests.refuse(batch[0], Reason.QUEUE_FULL, now)",
    ),
    Mutant("no tests", "pools/error_streak.py", "self.points >= FAILING_FROM", "self.length >= 3"),
]
HARMFUL_RANGES = [
    Mutant(
        "grows late",
        "scaling.py",
        "for request in self._waiting_for(pool):",
        "for request in [*self._waiting_for(pool)][3:]:",
    ),
    Mutant(
        "grows one by one",
        "scaling.py",
        "or not free:",
        "or not free or Spare.STARTING in pool.spares.values():",
    ),
]
FIRST_SEEDS = {
    "sheds without being behind": 30,
    "grows one by one": 18,
    "the search never gives way": 111,
}
"""The first seed to play, for the mutants that few seeds show."""


def seeds_for(mutant, count):
    return (FIRST_SEEDS.get(mutant.name, 0), *range(count))


@pytest.mark.gate_takes_every(3)
@pytest.mark.parametrize("seed", range(10))
def test_the_protections_do_no_harm(seed):
    harm = harm_of(random_load(seed))
    assert harm.is_allowed, harm


@pytest.mark.parametrize("mutant", HARMFUL, ids=lambda mutant: mutant.name)
def test_a_harmful_protection_is_found(mutant):
    core = planted(mutant)
    assert not all(harm_of(random_load(seed), core).is_allowed for seed in seeds_for(mutant, 100))


@pytest.mark.gate_takes_every(3)
@pytest.mark.parametrize("seed", range(5))
def test_a_range_does_no_harm(seed):
    harm = harm_of_range(seed)
    assert harm.starts
    assert not harm.lost


@pytest.mark.parametrize("mutant", HARMFUL_RANGES, ids=lambda mutant: mutant.name)
def test_a_harmful_range_is_found(mutant):
    core = planted(mutant)
    assert any(harm_of_range(seed, core).lost for seed in seeds_for(mutant, 100))


HARMFUL_LIMITS = {
    Mutant(
        "a suspect takes all workers",
        "requests/containment.py",
        "return not at_risk or SHARE * at_risk < size",
        "return True",
    ): fault_harm.lost_to_one_hang,
    Mutant(
        "the last lane is never used", "pools/lanes.py", "< self.limit and", "< self.limit - 1 and"
    ): fault_harm.lost_to_lanes,
    Mutant(
        "the search never gives way", "scheduling/own_process.py", "in halves]", "in halves[:0]]"
    ): fault_harm.lost_to_search,
    Mutant(
        "hangs in lanes do not count",
        "health/worker_ejection.py",
        "or is_shortened:",
        "or True:",
    ): fault_harm.lost_to_stuck_process,
    Mutant(
        "no tests beside busy workers",
        "health/failing_workers.py",
        "streak.passes_left = 0 ",
        "pass ",
    ): fault_harm.lost_to_failing_worker,
    Mutant(
        "neighbours wait on after the kill",
        "outcomes/failover.py",
        "if worker.lane else [*runs]",
        "if worker.lane else []",
    ): fault_harm.lost_to_block,
    Mutant(
        "unlucky calls stay alone", "scheduling/suspects.py", "or is_likely)", "or True)"
    ): fault_harm.lost_to_kills,
    Mutant(
        "a decline starts the clock",
        "scheduling/item_clock.py",
        "{AttemptFailure.EMPTY, ",
        "{",
    ): item_harm.healthy_items_lost_or_repeated,
    Mutant(
        "items do not wait for a worker that hangs",
        "pools/all_pools.py",
        "return worker.can_be_killed",
        "return False",
    ): item_harm.items_harmed_by_bad_ones,
    Mutant(
        "items keep their turn",
        "requests/fair_order.py",
        "senders[sender] = senders.pop(sender)",
        "pass",
    ): item_harm.calls_delayed_by_items,
}


@pytest.mark.parametrize("check", [*fault_harm.CHECKS, *item_harm.CHECKS])
def test_slow_and_bad_requests_do_no_harm(check):
    assert [seed for seed in range(20) if check(seed)] == []


@pytest.mark.parametrize("mutant", HARMFUL_LIMITS, ids=lambda mutant: mutant.name)
def test_a_harmful_time_limit_is_found(mutant):
    core = planted(mutant)
    assert any(HARMFUL_LIMITS[mutant](seed, core) for seed in seeds_for(mutant, 500))
