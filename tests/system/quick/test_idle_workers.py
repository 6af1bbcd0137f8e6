"""An idle worker with an event loop sleeps, and its background tasks run."""

import pytest

from balancer import Cluster
from tests.support.cluster import LONG_TIMEOUTS
from tests.support.waiting import wait_until
from tests.support.web.servers import cluster
from tests.system.quick import idle_jobs

TURNS_MAX = 50
"""A loop that sleeps makes a few turns for its timers, and one that spins makes thousands."""


def count_in(path):
    return int(wait_until(lambda: path.exists() and path.read_text()))


@pytest.mark.parametrize("concurrency", [1, 4])
def test_the_worker_of_an_async_function_does_not_spin(concurrency, tmp_path):
    with Cluster(idle_jobs.turns, workers=1, concurrency=concurrency) as workers:
        assert workers.call(str(tmp_path / "count")) == "counting"
        assert count_in(tmp_path / "count") < TURNS_MAX


@pytest.mark.needs("httptools")
def test_the_worker_of_an_asgi_application_does_not_spin(tmp_path):
    with cluster(f"{idle_jobs.__name__}:app", *LONG_TIMEOUTS, workers=1) as server:
        assert server.get(str(tmp_path / "count")).status == 200
        assert count_in(tmp_path / "count") < TURNS_MAX
