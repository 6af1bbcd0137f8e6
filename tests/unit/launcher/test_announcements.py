"""When the launcher tells the log and systemd that the cluster is ready."""

from unittest.mock import Mock

import pytest

from balancer.config.cluster import Config
from balancer.config.pools import PoolConfig
from balancer.launcher.announcements import Announcements
from balancer.process import systemd


@pytest.fixture
def context(monkeypatch):
    monkeypatch.setenv("NOTIFY_SOCKET", "@systemd")
    monkeypatch.setattr(systemd, "notify", Mock())
    pools = tuple(PoolConfig(name=name, handler=f"m:{name}", workers=1) for name in "ab")
    return Mock(config=Config(pools=pools), **{"endpoints.apply": lambda pool: pool})


def logged(context):
    return [call.args[1] for call in context.console.write.call_args_list]


def test_the_log_waits_for_one_worker_and_systemd_for_one_of_each_pool(context):
    announcements = Announcements(context)
    announcements.on_ready("balancer")
    assert logged(context) == []
    announcements.on_worker_ready("a-1")
    assert (announcements.is_ready, announcements.starting_pools) == (True, ["b"])
    systemd.notify.assert_not_called()
    for _ in range(2):
        announcements.on_worker_ready("b-1")
    systemd.notify.assert_called_once_with("READY=1", "@systemd")
    assert logged(context) == [f"ready on {context.config.bind}"]


def test_a_cluster_that_has_failed_is_not_announced(context):
    announcements = Announcements(context)
    announcements.on_failure()
    announcements.on_ready("balancer")
    for worker in ("a-1", "b-1"):
        announcements.on_worker_ready(worker)
    assert logged(context) == []
    systemd.notify.assert_not_called()
