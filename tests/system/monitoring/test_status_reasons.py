"""``status`` says in words why a worker is not in rotation."""

import re

import pytest

from tests.support.clients import asker
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.clusters.steps import WORK
from tests.support.waiting import wait_until


@pytest.fixture(scope="module")
def cluster():
    with LaunchedCluster(WORK, "-w", "1", *LONG_TIMEOUTS) as cluster:
        yield cluster


def wait_for_why(cluster, pattern, cause):
    """Call ``cause`` whenever the worker is idle, until the status gives this reason."""

    def matches():
        worker = cluster.worker("work-1")
        if worker["state"] == "idle":
            assert worker["why"] == ""
            cause()
        return re.fullmatch(pattern, worker["why"])

    wait_until(matches, what=pattern)


def test_status_of_an_overdue_worker_names_its_request(cluster, gate):
    with asker(cluster.address) as client:
        wait_for_why(
            cluster,
            r"overdue \d+\.\d s on request [0-9a-f]+-\d+",
            lambda: client.ask({"until": gate.path}, timeout_ms=100),
        )


def test_status_of_a_worker_that_keeps_dying_names_the_cause_and_the_next_restart(cluster):
    wait_for_why(
        cluster,
        r"killed by SIGKILL \d+\.\d s ago, \d+\w\w restart in \d+\.\d s",
        lambda: kill(cluster),
    )


def kill(cluster):
    pid = cluster.kill("work-1")
    wait_until(lambda: cluster.worker("work-1")["pid"] != pid)
