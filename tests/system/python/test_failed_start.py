"""``Cluster()`` returns or raises, however its workers fail before their first request."""

from concurrent.futures import Future
from threading import Thread

import pytest

from balancer import Cluster, ClusterFailed
from tests.support.waiting import PATIENCE_S

HANDLER = "tests.system.python.early_failures:echo"


def start(**options):
    """Return the Cluster, and fail the test instead of waiting for ever."""
    started = Future()

    def run():
        try:
            started.set_result(Cluster(HANDLER, **options))
        except ClusterFailed as error:
            started.set_exception(error)

    Thread(target=run, daemon=True).start()
    return started.result(PATIENCE_S)


@pytest.mark.parametrize("restart", [False, True])
@pytest.mark.parametrize(
    ("failure", "error"), [("raises", "ValueError: the model is missing"), ("crashes", "SIGKILL")]
)
def test_a_worker_that_dies_before_it_is_reached_fails_the_start(
    failure, error, restart, monkeypatch
):
    monkeypatch.setenv("FAILURE", failure)
    with pytest.raises(ClusterFailed, match=f"no worker of pool 'echo' could start: .*{error}"):
        start(workers=1, restart=restart)


def test_the_startup_timeout_lasts_until_the_worker_is_reached(monkeypatch):
    monkeypatch.setenv("FAILURE", "hangs")
    with pytest.raises(ClusterFailed, match="not ready within startup_timeout"):
        start(workers=1, restart=False, startup_timeout=2)


@pytest.mark.parametrize("failure", ["import", "raises"])
def test_without_restarts_the_start_does_not_wait_for_workers_that_have_failed(
    failure, monkeypatch
):
    monkeypatch.setenv("FAILURE", failure)
    monkeypatch.setenv("GOOD_WORKER", "2")
    with start(workers=3, restart=False) as cluster:
        assert cluster.call("hello") == "hello"
