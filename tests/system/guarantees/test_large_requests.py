"""A large request to a frozen or dead worker fails over like a small one, and holds up nobody."""

import os
import signal
import sys

import pytest

from tests.support.clients import asker
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.processes import is_stopped
from tests.support.waiting import wait_until

ECHO = ("workers.demo:echo", "-w", "2", *LONG_TIMEOUTS)


def freeze_next_worker(cluster, client):
    """Stop the worker that has answered last, and so is asked first. Return its name."""
    cluster.wait_for_workers(2)
    name = client.ask(1).worker
    pid = cluster.kill(name, signal.SIGSTOP)
    wait_until(lambda: is_stopped(pid))
    return name


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux tells that a process is frozen")
@pytest.mark.real_limits
@pytest.mark.parametrize("options", [(), ("--preload",), ("--concurrency", "2")], ids=str)
def test_a_frozen_worker_is_noticed_behind_a_large_request(options):
    with LaunchedCluster(*ECHO, *options) as cluster, asker(cluster.address) as client:
        frozen = freeze_next_worker(cluster, client)
        reply = client.ask(bytes(1_000_000))
        assert (reply.body, reply.tried) == (bytes(1_000_000), [(frozen, "died")])


@pytest.mark.parametrize(
    ("size_bytes", "status", "why"),
    [(100_000, 200, "undelivered"), (300_000, 200, "undelivered"), (5_000_000, 503, "died")],
)
@pytest.mark.parametrize("options", [(), ("--preload",)], ids=str)
def test_an_unread_once_request_goes_on_unless_it_is_large(size_bytes, status, why, options):
    with LaunchedCluster(*ECHO, *options) as cluster, asker(cluster.address) as client:
        frozen = freeze_next_worker(cluster, client)
        number = client.send(bytes(size_bytes), once=True)
        os.kill(cluster.wait_for_holder()["pid"], signal.SIGKILL)
        reply = client.reply(number)
        assert (reply.status, reply.tried) == (status, [(frozen, why)])


def test_a_large_request_to_a_frozen_worker_holds_up_nobody():
    payload = os.urandom(8_000_000)
    with LaunchedCluster(*ECHO) as cluster, asker(cluster.address) as client:
        frozen = freeze_next_worker(cluster, client)
        large = client.send(payload)
        cluster.wait_for_holder()
        for size_bytes in (1, 50_000, 2_000_000):
            assert client.ask(payload[:size_bytes]).body == payload[:size_bytes]
        assert client.owed == 1
        cluster.kill(frozen, signal.SIGCONT)
        assert (client.reply(large).worker, client.reply(large).body) == (frozen, payload)
