"""How an Executor counts the starts that fail at the same time."""

import pytest

from balancer.executor.executor_pool import (
    BACKOFF_MAX_S,
    FAILED_FIRST_STARTS_MAX,
    FAILED_STARTS_MAX,
    ExecutorPool,
)


@pytest.mark.parametrize("is_interrupted", [True, False])
def test_workers_that_fail_together_count_as_one_failed_start(is_interrupted) -> None:
    pool, rounds = ExecutorPool(8, 1, 0, 1), 0
    pool.failed_starts_max = 1 if is_interrupted else FAILED_STARTS_MAX
    while not pool.is_broken:
        now = 100.0 * (rounds := rounds + 1)
        while pool.add_worker(8, now):
            pass
        for worker in list(pool.workers):
            pool.on_failed_start(worker, now, is_interrupted)
    assert rounds == (FAILED_FIRST_STARTS_MAX if is_interrupted else FAILED_STARTS_MAX)


def test_the_replacement_of_the_last_worker_gets_all_its_starts() -> None:
    """The starts of a second worker have failed for a long time, as under a low limit."""
    pool, now = ExecutorPool(2, 1, 0, 1), 0.0
    pool.on_ready(only := pool.add_worker(2, 0.0), 0.0)
    for _ in range(2 * FAILED_STARTS_MAX):
        now += BACKOFF_MAX_S
        pool.on_failed_start(pool.add_worker(2, now), now, False)
    pool.on_exit(only, now)
    pool.on_failed_start(pool.add_worker(2, now), now, False)
    assert not pool.is_broken
