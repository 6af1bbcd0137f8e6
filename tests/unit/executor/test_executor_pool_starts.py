"""How an Executor counts the starts that Ctrl-C has ended."""

from balancer.executor.executor_pool import FAILED_STARTS_MAX, ExecutorPool


def test_workers_that_are_interrupted_together_count_as_one_failed_start() -> None:
    pool, rounds = ExecutorPool(8, 1, 0, 1), 0
    while not pool.is_broken:
        now = 100.0 * (rounds := rounds + 1)
        while pool.add_worker(8, now):
            pass
        for worker in list(pool.workers):
            pool.on_failed_start(worker, now, True)
    assert rounds == FAILED_STARTS_MAX
