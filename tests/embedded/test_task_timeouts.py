"""The error of a task that takes too long names its limit."""

import os
import time

import pytest

from balancer import Cluster, task
from balancer.errors import Poisoned, Unavailable


@task(try_timeout=0.1, retries=0)
def hang(request):
    time.sleep(60)


class Methods:
    @task(try_timeout=0.001)
    def wait(self, request):
        time.sleep(60)

    @task(try_timeout=100)
    def crash(self, request):
        time.sleep(0.01)  # longer than the limit of the other method
        os._exit(1)


@pytest.mark.parametrize("once", [False, True])
def test_the_limit_of_a_function_is_named(once):
    text = r"hang-1 longer than @task\(try_timeout=0.1\)"
    with Cluster(hang, workers=1) as cluster, pytest.raises(Unavailable, match=text):
        cluster.call.hang(1, once=once)


def test_the_limit_of_a_method_is_named_but_not_for_a_crash():
    with Cluster(Methods, workers=1, strikes=1) as cluster:
        with pytest.raises(Poisoned, match=r"@task\(try_timeout=0.001\)"):
            cluster.call.wait(1)
        with pytest.raises(Poisoned) as crashed:
            cluster.call.crash(1)
        assert "try_timeout" not in str(crashed.value)
