"""The advice after a request took too long names the limit that has ended it."""

import pytest

from balancer.system.text.advice import fix_for_hang, fix_for_long_jobs


@pytest.mark.parametrize(
    ("task_timeout_s", "is_deadlocked", "advice"),
    [
        (None, False, "set --try-timeout above your longest job"),
        (2.0, False, "raise @task(try_timeout=2)"),
        (2.0, True, "give it a pool of its own"),
    ],
)
def test_the_advice_fits_the_cause(task_timeout_s, is_deadlocked, advice):
    assert fix_for_hang(task_timeout_s, is_deadlocked, fix_for_long_jobs()).endswith(advice)
