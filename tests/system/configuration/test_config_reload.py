"""SIGHUP with another configuration: it is followed as a whole, or refused as a whole."""

import os
import signal
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from pathlib import Path
from typing import Any

import pytest
import zmq

from tests.support.clients import asker
from tests.support.cluster import LaunchedCluster
from tests.support.load import Load, plain_sender
from tests.support.ports import free_address
from tests.support.waiting import wait_until

HANDLERS = """
import os, time

def double(request):
    while request == 1 and os.path.exists("hold"):
        time.sleep(0.005)
    return request * 2

def triple(request):
    return double(request) + request
"""
LATE = """
class Late:
    def setup(self):
        1 / {}
    def __call__(self, request):
        return request
"""


def pool(handler="sums:double", workers=1, name="sum"):
    return f'[[pool]]\nname = "{name}"\nhandler = "{handler}"\nworkers = {workers}\n'


class Configured:
    """A cluster and the file that it is configured by."""

    def __init__(self, cluster: LaunchedCluster, file: Path) -> None:
        self.cluster = cluster
        self._file = file

    def hang_up(self, text: str) -> None:
        """Write another configuration and have it followed."""
        self._file.write_text(text)
        os.kill(self.cluster.launcher.pid, signal.SIGHUP)

    def names(self) -> set[str]:
        return {worker["name"] for worker in self.cluster.look()["workers"]}

    def pids(self) -> set[int]:
        return {worker["pid"] for worker in self.cluster.look()["workers"]}

    @contextmanager
    def holding(self) -> Iterator[None]:
        """Keep the workers in each request for the number 1."""
        (hold := self._file.with_name("hold")).touch()
        try:
            yield
        finally:
            hold.unlink()

    def wait_for_busy(self, number: int) -> None:
        def busy() -> int:
            return sum(worker["state"] == "busy" for worker in self.cluster.look()["workers"])

        wait_until(lambda: busy() >= number, what=f"{number} busy workers")

    def who_answers_what(self, workers: int) -> set[tuple[str, Any]]:
        """Keep so many workers busy, with more requests waiting. Return each worker and body."""
        with asker(self.cluster.address) as client:
            with self.holding():
                numbers = [client.send(1) for _ in range(2 * workers)]
                wait_until(lambda: self.cluster.look()["totals"]["open"] == len(numbers))
                self.wait_for_busy(workers)
            replies = [client.reply(number) for number in numbers]
        assert [reply.tried for reply in replies if reply.tried] == []
        return {(reply.worker, reply.body) for reply in replies}


@contextmanager
def configured_in(directory: Path, workers: int = 1) -> Iterator[Configured]:
    (directory / "sums.py").write_text(HANDLERS)
    (directory / "broken.py").write_text("1 / 0")
    file = directory / "cluster.toml"
    file.write_text(pool(workers=workers))
    with LaunchedCluster("--config", str(file), cwd=directory) as cluster:
        cluster.wait_for_workers(workers)
        yield Configured(cluster, file)


@pytest.fixture
def configured(tmp_path: Path) -> Iterator[Configured]:
    with configured_in(tmp_path) as configured:
        yield configured


@pytest.fixture(scope="module")
def unchanged(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Configured]:
    """For configurations that are refused: one after the other finds the cluster as it was."""
    with configured_in(tmp_path_factory.mktemp("unchanged")) as configured:
        yield configured


def test_a_new_handler_and_new_limits_are_followed_without_a_gap(tmp_path):
    with configured_in(tmp_path, workers=2) as configured:
        cluster, before = configured.cluster, configured.pids()
        with plain_sender(cluster.address) as ask, Load(lambda _: ask(1), rate_per_s=100) as load:
            load.wait_for_more(1)
            limits = 'queue_limit = 7\nmax_requests = 1000000\nretry_budget = "10%"\n'
            configured.hang_up(limits + pool("sums:triple", 2))
            cluster.wait_for_log("reloaded: 2 workers")
            load.wait_for_more(8)
        assert load.endings == {"200": load.sent}
        assert {(reply.body, *reply.tried) for reply in load.replies} == {(2,), (3,)}
        assert configured.who_answers_what(2) == {("sum-1", 3), ("sum-2", 3)}
        assert cluster.look()["queue"]["limit"] == 7
        assert not before & configured.pids()


def test_new_limits_hold_for_the_next_balancer_too(configured):
    cluster = configured.cluster
    configured.hang_up("queue_limit = 1\n" + pool())
    cluster.wait_for_log("reloaded: 1 worker")
    os.kill(cluster.look()["cluster"]["balancer_pid"], signal.SIGKILL)
    cluster.wait_for_log("reconnected to the balancer")
    cluster.wait_for_workers(1)
    with asker(cluster.address) as client:
        with configured.holding():
            numbers = [client.send(1) for _ in range(4)]
            assert [client.reply(number).reason for number in numbers[2:]] == ["queue_full"] * 2
        assert [client.reply(number).status for number in numbers[:2]] == [200] * 2


def test_pools_and_workers_come_and_go(tmp_path):
    with configured_in(tmp_path, workers=2) as configured:
        cluster = configured.cluster
        configured.hang_up(pool("sums:triple", 2, "who") + pool())
        cluster.wait_for_log("reloaded: 3 workers follow the new configuration, 1 retired")
        wait_until(lambda: configured.names() == {"who-1", "who-2", "sum-1"})
        cluster.wait_for_workers(3)
        assert configured.who_answers_what(2) == {("who-1", 3), ("who-2", 3)}, "pools have an order"
        configured.hang_up(pool(workers=2))
        cluster.wait_for_log("reloaded: 2 workers follow the new configuration, 2 retired")
        wait_until(lambda: configured.names() == {"sum-1", "sum-2"})
        assert configured.who_answers_what(2) == {("sum-1", 2), ("sum-2", 2)}
        assert [worker["state"] for worker in cluster.look()["workers"]] == ["idle"] * 2


def test_a_reload_may_multiply_the_links(configured):
    """Three sockets each, and ZeroMQ's own limit cannot be raised once there is one."""
    with zmq.Context() as context, ExitStack() as stack:
        sockets = [stack.enter_context(context.socket(zmq.REP)) for _ in range(30)]
        for socket in sockets:
            socket.linger = 0
            socket.bind("tcp://127.0.0.1:*")
        endpoints = [socket.getsockopt_string(zmq.LAST_ENDPOINT) for socket in sockets]
        configured.hang_up(f'[[pool]]\nname = "hand"\nendpoints = {endpoints}\n{pool()}')
        configured.cluster.wait_for_log("reloaded: 1 worker")
        configured.cluster.wait_for_workers(31)


def test_a_retired_worker_finishes_what_it_holds(configured):
    cluster = configured.cluster
    with asker(cluster.address) as client:
        with configured.holding():
            held = client.send(1, timeout_ms=300_000, try_timeout_ms=200_000)
            configured.wait_for_busy(1)
            configured.hang_up(pool("sums:triple", name="other"))
            cluster.wait_for_log("reloaded: 1 workers follow the new configuration, 1 retired")
            assert client.ask(4).body == 12
        assert client.reply(held).body == 2
    wait_until(lambda: configured.names() == {"other-1"})


@pytest.mark.parametrize(
    ("text", "complaint"),
    [
        ('try_timeout = "168h"', "must be shorter than deadline"),
        ("deadlines = 1", "unknown option 'deadlines'; did you mean 'deadline'?"),
        ("[[pool", "is not TOML"),
        ("", "names no handler and no pool"),
        ('max_body = "1MiB"', "'max_body' cannot change while the cluster runs (from 16777216 to"),
        ('log_format = "json"', "'log_format' cannot change while the cluster runs"),
        ('[[pool]]\nname = "sum"\nendpoints = ["tcp://127.0.0.1:1"]', "give the changed pool"),
        ('handlers = ["sums:tripel"]', "stays: sums:tripel: there is no attribute 'tripel'"),
        ('handlers = ["sums:triple", "broken:handle"]', "broken:handle: ZeroDivisionError"),
    ],
)
def test_an_invalid_configuration_is_refused_as_a_whole(unchanged, text, complaint):
    cluster, before = unchanged.cluster, unchanged.pids()
    unchanged.hang_up("queue_limit = 7\n" + text)
    line = cluster.wait_for_log(complaint)
    assert "reload refused, the old configuration stays: " in line
    with asker(cluster.address) as client:
        assert client.ask(1).body == 2
    assert cluster.look()["queue"]["limit"] == 1024
    assert unchanged.pids() == before
    assert "replaced" not in cluster.log()


def test_the_address_cannot_change(configured):
    """It is read from the same places again, the command line first: only a file can change it."""
    configured.hang_up(f'bind = "{free_address()}"\nname = "another"\n{pool()}')
    configured.cluster.wait_for_log("reloaded: 1 workers")
    assert configured.cluster.look()["cluster"]["bind"] == configured.cluster.address


def test_a_new_pool_that_cannot_start_is_logged_and_tried_at_the_next_reload(configured, tmp_path):
    """An import that succeeds says nothing of the setup."""
    cluster = configured.cluster
    (tmp_path / "late.py").write_text(LATE.format(0))
    new = pool() + pool("late:Late", name="late")
    configured.hang_up(new)
    line = cluster.wait_for_log("reload stopped at late-1")
    assert "ZeroDivisionError" in line
    with asker(cluster.address) as client:
        assert client.ask(1).body == 2
    assert cluster.worker("late-1")["state"] == "failed"
    # Of another length: within the same second Python takes its cached bytecode for up to date.
    (tmp_path / "late.py").write_text(LATE.format(1000))
    configured.hang_up(new)
    cluster.wait_for_log("reloaded: 2 workers")
    cluster.wait_for_workers(2)


def test_routes_outlive_a_reload_that_stops_and_the_death_of_the_balancer(configured, tmp_path):
    """The reload renames the pool of a route, and the new one cannot start."""
    cluster = configured.cluster
    (tmp_path / "late.py").write_text(LATE.format(0))
    route = 'routes = ["more"]\n'
    configured.hang_up(pool() + pool("sums:triple", name="more") + route)
    cluster.wait_for_log("reloaded: 2 workers")
    configured.hang_up(pool() + pool("late:Late", name="x") + route)
    cluster.wait_for_log("reload stopped at x-1")
    os.kill(cluster.look()["cluster"]["balancer_pid"], signal.SIGKILL)
    wait_until(lambda: cluster.look()["cluster"]["balancer_restarts"] == 1)
    cluster.wait_for_workers(2)
    with asker(cluster.address) as client:
        assert client.ask(0, route="more").worker == "more-1"
    configured.hang_up(pool() + pool("sums:triple", name="other") + 'routes = ["other"]\n')
    wait_until(lambda: configured.names() == {"sum-1", "other-1"})
    with asker(cluster.address) as client:
        assert client.ask(0, route="more").reason == "no_route"
