"""The handler of an Executor's workers, called in this process."""

import threading

from balancer.embedded.call_runner import CallRunner
from balancer.embedded.pickled_calls import dumps, loads


def new_lock():
    return threading.Lock()


def test_a_result_that_cannot_be_pickled_becomes_the_error_of_its_call(tmp_path):
    runner = CallRunner()
    runner._directory, runner._calls_left = str(tmp_path), None  # ``setup`` needs an Executor
    _, outcome = runner(["", dumps((new_lock, (), {}))])
    has_succeeded, error = loads(outcome)
    assert not has_succeeded
    assert "cannot pickle '_thread.lock'" in str(error)
