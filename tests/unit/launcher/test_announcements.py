"""When the launcher tells the log and systemd that the cluster is ready."""

from dataclasses import replace
from unittest.mock import Mock

import pytest

from balancer.config.cluster import Config
from balancer.config.pools import PoolConfig
from balancer.launcher.announcements import Announcements
from balancer.system.process import systemd


@pytest.fixture
def context(monkeypatch):
    monkeypatch.setenv("NOTIFY_SOCKET", "@systemd")
    monkeypatch.setattr(systemd, "notify", Mock())
    pools = tuple(PoolConfig(name=name, handler=f"m:{name}", workers=1) for name in "ab")
    known = {"app_url": None, "web_urls": {}, "endpoints.apply": lambda pool: pool}
    return Mock(config=Config(pools=pools), **known)


def logged(context):
    return [call.args[1] for call in context.console.write.call_args_list]


def test_the_log_and_systemd_wait_for_a_worker_of_each_pool(context):
    announcements = Announcements(context)
    announcements.on_ready("balancer")
    assert logged(context) == []
    announcements.on_worker_ready("a-1")
    assert (announcements.is_serving, announcements.starting_pools) == (True, ["b"])
    assert logged(context) == []
    systemd.notify.assert_not_called()
    for _ in range(2):
        announcements.on_worker_ready("b-1")
    systemd.notify.assert_called_once_with("READY=1", "@systemd")
    assert logged(context) == [f"ready on {context.config.bind}"]


def test_a_pool_that_starts_slowly_is_named(context, monkeypatch):
    timer = Mock()
    monkeypatch.setattr("balancer.launcher.announcements.ResettableTimer", lambda _: timer)
    announcements = Announcements(context)
    announcements.on_ready("balancer")
    announcements.on_worker_ready("a-1")
    _, when_due = timer.set.call_args.args
    when_due()
    assert logged(context) == [f"serves on {context.config.bind}, but waits for a worker in: b"]
    systemd.notify.assert_not_called()


@pytest.mark.parametrize("is_removed", [False, True])
def test_an_endpoint_that_is_away_delays_only_the_word_ready(context, is_removed):
    own = context.config.pools[0]
    remote = PoolConfig(name="far", handler=None, endpoints=("tcp://127.0.0.1:6001",))
    context.config = replace(context.config, pools=(own, remote))
    announcements = Announcements(context)
    announcements.on_ready("balancer")
    announcements.on_worker_ready("a-1")
    assert logged(context) == [f"serves on {context.config.bind}, but waits for a worker in: far"]
    systemd.notify.assert_called_once_with("READY=1", "@systemd")
    if is_removed:
        context.config = replace(context.config, pools=(own,))
        announcements.update()
    else:
        announcements.on_worker_ready(remote.slots[0])
    assert logged(context)[1:] == [f"ready on {context.config.bind}"]
    systemd.notify.assert_called_once()


def test_a_cluster_that_has_failed_is_not_announced(context):
    announcements = Announcements(context)
    announcements.on_failure()
    announcements.on_ready("balancer")
    for worker in ("a-1", "b-1"):
        announcements.on_worker_ready(worker)
    assert logged(context) == []
    systemd.notify.assert_not_called()
