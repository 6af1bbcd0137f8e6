"""Errors in a row put a worker on probation, and failed tests show that it is failing."""

import pytest

from balancer.router.core.pools.error_streak import ErrorStreak


def on_probation():
    streak = ErrorStreak()
    for _ in range(3):
        assert not streak.is_on_probation
        streak.record_error()
    return streak


def fail_test(streak, successes, errors):
    """Let the other workers finish the round with these results, and this worker fail its test."""
    streak.passes_left, streak.round_successes, streak.round_errors = 0, successes, errors
    streak.record_error()


def test_the_third_error_begins_the_probation_and_each_round_is_longer():
    streak = on_probation()
    assert (streak.is_on_probation, streak.is_test_due, streak.passes_left) == (True, False, 1)
    fail_test(streak, 1, 0)
    assert streak.passes_left == 2


@pytest.mark.parametrize(("successes", "errors", "points"), [(2, 0, 3), (1, 1, 1), (1, 2, 0)])
def test_a_failed_test_counts_less_if_other_workers_fail_too(successes, errors, points):
    streak = on_probation()
    fail_test(streak, successes, errors)
    assert streak.points == points


def test_a_worker_that_alone_fails_six_tests_is_failing():
    streak = on_probation()
    for _ in range(6):
        assert not streak.is_failing
        fail_test(streak, 1, 0)
    assert streak.is_failing
