"""A done-callback cannot end the thread that sets the result of its future."""

import sys
from concurrent.futures import ThreadPoolExecutor

import pytest

from balancer.client.guarded_callbacks import GuardedFuture
from tests.support.waiting import PATIENCE_S


def test_an_exit_in_a_callback_is_logged_and_the_next_callback_runs(caplog):
    future, called = GuardedFuture(), []
    future.add_done_callback(lambda _: sys.exit(3))
    future.add_done_callback(called.append)
    with ThreadPoolExecutor(1) as thread:
        assert thread.submit(future.set_result, 1).exception(PATIENCE_S) is None
    assert called == [future]
    assert "a callback raised SystemExit(3)" in caplog.text


def test_an_exit_in_the_main_thread_ends_the_program():
    future = GuardedFuture()
    future.add_done_callback(lambda _: sys.exit(3))
    with pytest.raises(SystemExit, match="3"):
        future.set_result(1)
