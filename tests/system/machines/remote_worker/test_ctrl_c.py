"""Ctrl-C for a single worker with a key: the first stops it gracefully, and a second kills it."""

import signal

import pytest

from tests.support.cluster import LONG_TIMEOUTS
from tests.support.machines.remote_worker import linked
from tests.support.waiting import PATIENCE_S, wait_until


@pytest.fixture
def interrupted(tmp_path):
    """A worker that has got one Ctrl-C, and the call that it holds until the file "go" exists."""
    with linked(tmp_path, *LONG_TIMEOUTS) as (worker, cluster):
        call = cluster.client.submit(str(tmp_path / "go"), route="wait_for", once=True)
        wait_until((tmp_path / "go.begun").exists)
        worker.process.send_signal(signal.SIGINT)
        worker.wait_for_log("stops")
        yield worker, call


def test_the_first_lets_the_request_finish(interrupted, tmp_path):
    worker, call = interrupted
    (tmp_path / "go").touch()
    assert call.result(PATIENCE_S) == "finished"
    assert worker.process.wait(PATIENCE_S) == 0


def test_the_second_does_not_wait_for_the_request(interrupted):
    worker, call = interrupted
    worker.process.send_signal(signal.SIGINT)
    worker.process.wait(PATIENCE_S)
    assert call.exception(PATIENCE_S).reply.may_have_run
