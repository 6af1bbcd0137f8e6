"""The schedule follows from its seed, and breaks everything often enough."""

from collections import Counter

from tests.faults.chaos.allowed_failures import CUT_ALL, CUT_PROXIED, EXPECTED, TAKE_WORKERS_AWAY
from tests.faults.chaos.configuration import ROUND_S
from tests.faults.chaos.faults import FAULTS
from tests.faults.chaos.schedule import RATES_PER_S, plan


def test_the_same_seed_gives_the_same_faults() -> None:
    assert plan(30.0, 1) == plan(30.0, 1)
    assert plan(30.0, 1) != plan(30.0, 2)


def test_five_minutes_hold_1_500_faults_and_twenty_of_each_kind() -> None:
    counts = Counter(due.kind for one in plan(300.0, 1) for due in one.faults)
    assert counts.total() >= 1500
    assert min(counts.values()) >= 20
    assert set(counts) == set(FAULTS)


def test_a_short_run_has_one_of_each_kind_that_is_asked_for() -> None:
    [only] = plan(1.0, 1, ["kill", "drain"])
    assert plan(1.0, 1, ["drain", "kill"]) == [only]
    assert sorted(due.kind for due in only.faults) == ["drain", "kill"]
    assert all(0 <= due.at_s <= 1.0 for due in only.faults)


def test_every_third_round_kills_workers_and_leaves_the_balancer_alone() -> None:
    rounds = plan(300.0, 1)
    assert all(due.at_s <= one.seconds <= ROUND_S for one in rounds for due in one.faults)
    kinds = {due.kind for one in rounds[1::3] for due in one.faults}
    assert "kill" in kinds
    assert kinds.isdisjoint(CUT_ALL)


def test_every_scheduled_or_excused_kind_of_fault_can_be_injected() -> None:
    assert set(FAULTS) == set(RATES_PER_S)
    assert set(FAULTS) >= CUT_ALL | CUT_PROXIED | TAKE_WORKERS_AWAY
    assert {"crash", "hang", "leak", "garbage", "large", "slow", "raise"} <= set(EXPECTED)
