"""After which time a request is slow, and how many of them may be hedged."""

import pytest

from balancer.protocol.default_limits import HEDGE_P95
from balancer.router.core.pools.hedge_rules import BURST, SAMPLES, UPDATE_EVERY, HedgeRules
from balancer.router.core.timers import Timers


def count_tries(rules: HedgeRules, count: int) -> None:
    for _ in range(count):
        rules.begin_attempt("pool", 1000.0, Timers(()))


def hedges_left(rules: HedgeRules) -> int:
    count = 0
    while rules.spend():
        count += 1
    return count


def test_one_request_in_fifty_may_be_hedged() -> None:
    rules = HedgeRules(0.01, 50)
    count_tries(rules, 49)
    assert hedges_left(rules) == 0
    count_tries(rules, 1)
    assert hedges_left(rules) == 1


def test_hedges_are_not_saved_up_without_end() -> None:
    rules = HedgeRules(0.01, 50)
    count_tries(rules, 100_000)
    assert hedges_left(rules) == BURST


def test_a_fixed_hedge_after_does_not_follow_the_durations_of_requests() -> None:
    rules = HedgeRules(0.01, 50)
    for _ in range(SAMPLES):
        rules.record(1.0)
    assert rules.after_s == 0.01


def test_p95_is_unknown_until_there_were_some_requests() -> None:
    rules = HedgeRules(HEDGE_P95, 50)
    for _ in range(UPDATE_EVERY - 1):
        rules.record(0.005)
    assert rules.after_s == float("inf")
    rules.record(0.005)
    assert rules.after_s == 0.005


@pytest.mark.parametrize(("slow", "expected_s"), [(9, 0.005), (10, 0.1), (100, 0.1)])
def test_p95_is_exceeded_by_a_twentieth_of_the_requests(slow: int, expected_s: float) -> None:
    rules = HedgeRules(HEDGE_P95, 50)
    for number in range(SAMPLES):
        rules.record(0.1 if number < slow else 0.005)
    assert rules.after_s == expected_s


def test_p95_follows_the_recent_requests() -> None:
    rules = HedgeRules(HEDGE_P95, 50)
    for took_s in [0.1] * SAMPLES + [0.005] * SAMPLES:
        rules.record(took_s)
    assert rules.after_s == 0.005


def test_a_request_is_not_slow_within_a_millisecond() -> None:
    rules = HedgeRules(HEDGE_P95, 50)
    for _ in range(SAMPLES):
        rules.record(0.0001)
    assert rules.after_s == 0.001
