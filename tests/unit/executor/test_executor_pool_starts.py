"""How an Executor counts the starts that fail at the same time."""

import pytest

from balancer.executor.executor_pool import FAILED_STARTS_MAX, ExecutorPool


@pytest.mark.parametrize("is_interrupted", [True, False])
def test_workers_that_fail_together_count_as_one_failed_start(is_interrupted) -> None:
    pool, rounds = ExecutorPool(8, 1, 0, 1), 0
    pool.retries_starts = not is_interrupted
    while not pool.is_broken:
        now = 100.0 * (rounds := rounds + 1)
        while pool.add_worker(8, now):
            pass
        for worker in list(pool.workers):
            pool.on_failed_start(worker, now, is_interrupted)
    assert rounds == FAILED_STARTS_MAX
