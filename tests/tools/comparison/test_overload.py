"""The load and the counting of the comparison under overload."""

import pytest

from tests.tools.comparison.overload import CALM_S, WORKERS, Outcome, figures, plan

BUSY = [Outcome(second, 1, 1, 200) for second in range(10)] * WORKERS


@pytest.mark.parametrize("jobs", ["equal", "mixed"])
def test_the_load_is_a_multiple_of_the_capacity_and_then_half_of_it(jobs: str) -> None:
    planned = [job for seed in range(100) for job in plan(jobs, 3, 5, seed)]
    during_s = sum(job_s for due_s, job_s in planned if due_s < 5)
    after_s = sum(job_s for due_s, job_s in planned if due_s >= 5)
    assert during_s / (100 * 5 * WORKERS) == pytest.approx(3, rel=0.05)
    assert after_s / (100 * CALM_S * WORKERS) == pytest.approx(0.5, rel=0.05)
    assert plan(jobs, 3, 5, seed=1) == plan(jobs, 3, 5, seed=1)


def test_only_answers_in_time_and_during_the_overload_are_work() -> None:
    late, afterwards, failed = Outcome(0, 1, 3.1, 200), Outcome(9, 1, 2, 200), Outcome(0, 1, 3, 504)
    found = figures([Outcome(0, 2, 2.5, 200), late, afterwards, failed], seconds=10)
    assert (found.work, found.timeouts, found.is_good) == (2 / (10 * WORKERS), 1, False)


@pytest.mark.parametrize(
    ("outcome", "is_good"),
    [
        (Outcome(11.9, 1, 0.1, 503, invites_retry=True), True),
        (Outcome(12, 1, 0.1, 503, invites_retry=True), False),
        (Outcome(12, 1, 3.1, 200), False),
        (Outcome(5, 1, 0.1, 503), False),
    ],
)
def test_a_failure_afterwards_or_a_bare_refusal_fails(outcome: Outcome, is_good: bool) -> None:
    assert figures([*BUSY, outcome], seconds=10).is_good == is_good
