"""``restart POOL`` replaces the workers of one pool."""

import pytest

from balancer.config.pools import workers_meant
from balancer.launcher.commands.worker_commands import CommandRefused
from tests.support.launcher.cluster import config_of, simulated


def test_a_workers_name_wins_over_a_pools():
    pool_of = {"gpu-1": "gpu", "gpu-2": "gpu", "gpu-1-1": "gpu-1"}
    meant = [workers_meant(name, pool_of) for name in ("gpu", "gpu-1", "cpu")]
    assert meant == [["gpu-1", "gpu-2"], ["gpu-1"], []]


def test_the_applications_pool_is_replaced_alone_and_without_its_drained_worker():
    with simulated(config_of({"app": "m:a"}, a=3, b=1)) as cluster:
        cluster.commands.drain("a-3")
        cluster.deploy()
        assert cluster.commands.restart("a").is_change
        cluster.wait(5)
        assert cluster.versions() == [("a-1", 1), ("a-2", 1), ("b-1", 0)]


def test_a_pool_whose_workers_are_all_drained_is_refused():
    with simulated(config_of(a=1, b=1)) as cluster:
        cluster.commands.drain("b-1")
        with pytest.raises(CommandRefused, match="'ready WORKER' brings it back"):
            cluster.commands.restart("b")


@pytest.mark.parametrize(("reloads_on_save", "version"), [(False, 0), (True, 1)])
def test_broken_views_are_deployed_only_for_a_developer(reloads_on_save, version):
    with simulated(config_of({"app": "m:a", "reload": reloads_on_save}, a=1)) as cluster:
        cluster.deploy(has_broken_views=True)
        cluster.commands.restart("a")
        cluster.wait(5)
        assert cluster.versions() == [("a-1", version)]
