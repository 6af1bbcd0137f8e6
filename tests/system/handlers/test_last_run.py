"""The error after a task's last run lists only the attempts that have run."""

import pytest

from balancer import Client, Unavailable
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.waiting import PATIENCE_S

JOBS = """
import os
from balancer import task

@task(retries=0)
def once(request):
    os._exit(1)

@task(retries=1)
def twice(request):
    os._exit(1)
"""


@pytest.mark.parametrize("concurrency", ["1", "4"])
def test_the_error_lists_the_runs_and_names_retries(tmp_path, concurrency):
    (tmp_path / "jobs.py").write_text(JOBS)
    options = ["-w", "2", "--concurrency", concurrency, *LONG_TIMEOUTS]
    with (
        LaunchedCluster("jobs", *options, cwd=tmp_path) as cluster,
        Client(cluster.address, timeout=PATIENCE_S) as client,
    ):
        for retries, name in enumerate(["once", "twice"]):
            cluster.wait_for_workers(2)
            with pytest.raises(Unavailable, match=f"retries={retries}") as caught:
                client.function(name)(0)
            whys = [one.why for one in caught.value.tries if one.why != "undelivered"]
            assert whys == ["died"] * (retries + 1)
