"""A handler that raises ``Retry`` is asked again, and keeps no worker busy until then."""

from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import pytest

from balancer import Cluster
from balancer.errors import Unavailable
from tests.support.handlers import embedded_jobs as jobs
from tests.support.waiting import PATIENCE_S, wait_until


@pytest.mark.parametrize("workers", [0, 1])
def test_a_handler_is_asked_again_until_it_can_answer(tmp_path: Path, workers: int) -> None:
    path = tmp_path / "data"
    with (
        Cluster(jobs.wait_for_file, workers=workers) as cluster,
        ThreadPoolExecutor(1) as threads,
    ):
        waiting = threads.submit(cluster.send, str(path))
        wait_until(Path(f"{path}.asked").exists)
        if workers:
            wait_until(lambda: cluster.status()["totals"]["tries"] >= 3)
            assert cluster.call("now") == 1
        path.touch()
        reply = waiting.result(PATIENCE_S)
    assert reply.body > 1
    assert {attempt.why for attempt in reply.tried} == ({"retry"} if workers else set())


@pytest.mark.parametrize("workers", [0, 1])
def test_a_call_without_time_for_another_attempt_ends_with_the_text(workers: int) -> None:
    with Cluster(jobs.wait_long, workers=workers) as cluster:
        for options in ({"timeout": 50}, {"once": True}):
            with pytest.raises(Unavailable, match="later attempt: Retry: no data"):
                cluster.call(None, **options)


def test_a_task_that_asks_for_later_attempts_still_runs_once(tmp_path: Path) -> None:
    path = tmp_path / "runs"
    with Cluster(jobs.charge, workers=2) as cluster, ThreadPoolExecutor(1) as threads:
        waiting = threads.submit(cluster.call.charge, str(path))
        wait_until(lambda: cluster.status()["totals"]["tries"] >= 3)
        path.touch()
        with pytest.raises(Unavailable) as caught:
            waiting.result(PATIENCE_S)
        assert caught.value.tries[-1].why == "died"
        assert path.read_text() == "run\n"
        assert cluster.call.charge(str(path)) == 0
