"""How long a stop waits for a worker's cleanup, and for a request that still runs."""

import pytest

from balancer.config.loading import from_options
from balancer.system.process.worker_reports import Report
from tests.support.launcher.cluster import simulated


def config_with(**options):
    pools = [] if "app" in options else [{"handler": "m:a"}]
    return from_options(pools, {"workers": 1, **options})


def begin_endless_stop(cluster, *, is_cleaning_up):
    """Stop the cluster, and return its worker's process, which does not exit by itself."""
    [child] = cluster.machine.children
    child.busy_until = cluster.machine.now + 1000
    cluster.shutdown.on_stop_signal()
    cluster.wait(0.1)
    assert child.is_stopping
    if is_cleaning_up:
        child.on_report(Report("closed"))
    return child


def assert_killed_after(cluster, child, time_s):
    cluster.wait(time_s - 0.3)
    assert child.is_running
    cluster.wait(0.4)
    assert child.was_killed


@pytest.mark.parametrize(
    ("options", "is_cleaning_up", "grace_s"),
    [
        ({}, True, 25),
        ({}, False, 3),
        ({"app": "m:a"}, False, 25),
        ({"stop_grace": "25s"}, False, 25),
        ({"stop_grace": "1s"}, True, 1),
        ({"stop_grace": "1m"}, True, 60),
    ],
)
def test_the_default_grace_is_only_for_cleanup(options, is_cleaning_up, grace_s):
    with simulated(config_with(**options)) as cluster:
        child = begin_endless_stop(cluster, is_cleaning_up=is_cleaning_up)
        assert_killed_after(cluster, child, grace_s)


@pytest.mark.parametrize(("signal_after_s", "left_s"), [(1, 2), (10, 0)])
def test_a_second_signal_leaves_the_cleanup_three_seconds_in_all(signal_after_s, left_s):
    with simulated(config_with()) as cluster:
        child = begin_endless_stop(cluster, is_cleaning_up=True)
        cluster.wait(signal_after_s)
        cluster.shutdown.on_stop_signal()
        cluster.wait(max(0, left_s - 0.3) or 0.001)
        assert child.is_running == bool(left_s)
        cluster.wait(0.4)
        assert child.was_killed
        assert cluster.kill_on_dask.called
