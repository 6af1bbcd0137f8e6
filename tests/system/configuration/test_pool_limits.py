"""The limits of a pool reach its real workers, and no others."""

import os
import time

import pytest

from balancer import Cluster, task
from balancer.errors import ClusterFailed
from tests.support.waiting import NEVER_S, PATIENCE_S, wait_until

LONG = {"deadline": NEVER_S, "deadline_max": NEVER_S, "timeout": PATIENCE_S}


@task
def thumbnail(seconds):
    time.sleep(seconds)
    return os.getpid()


@task
def video(seconds):
    time.sleep(seconds)
    return os.getpid()


class NeverReady:
    def setup(self):
        time.sleep(NEVER_S)

    def __call__(self, request):
        return request


@pytest.mark.short_limit
def test_each_pool_has_its_own_try_timeout_and_max_requests():
    pools = [
        {"handler": thumbnail, "try_timeout": "1s", "max_requests": 2},
        {"handler": video, "try_timeout": PATIENCE_S},
    ]
    with Cluster(pools, workers=1, try_timeout="100ms", **LONG) as cluster:
        first_thumbnail, first_video = cluster.call.thumbnail(0), cluster.call.video(0.3)
        wait_until(lambda: cluster.call.thumbnail(0) != first_thumbnail)
        assert cluster.send(NEVER_S, route="thumbnail").status == 503
        assert {cluster.call.video(0) for _ in range(5)} == {first_video}


def test_the_startup_timeout_of_a_pool_ends_its_start():
    pool = {"handler": NeverReady, "workers": 1, "startup_timeout": "200ms"}
    with pytest.raises(ClusterFailed, match=r"startup_timeout \(0.2 s\)"):
        Cluster(pool, startup_timeout=NEVER_S)


def test_a_cluster_without_workers_accepts_the_limits_of_a_pool():
    with Cluster({"handler": video, "try_timeout": "1ms"}, workers=0) as cluster:
        assert cluster.call.video(0.01) == os.getpid()
