"""A large request to a frozen or dead worker fails over like a small one, and holds up nobody."""

import os
import signal
import sys
from pathlib import Path

import pytest

from tests.support.clients import asker
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.processes import is_stopped, python_path
from tests.support.timing.patience import sitecustomize as raised_limits
from tests.support.waiting import wait_until

ECHO = ("workers.demo:echo", "-w", "2", *LONG_TIMEOUTS)
SMALL_BUFFER = """
import balancer.net.own_sockets as own_sockets
own_sockets.BUFFER_BYTES = 8192
"""


def freeze_next_worker(cluster, client):
    """Stop the worker that has answered last, and so is asked first. Return its name."""
    cluster.wait_for_workers(2)
    name = client.ask(1).worker
    pid = cluster.kill(name, signal.SIGSTOP)
    wait_until(lambda: is_stopped(pid))
    return name


@pytest.mark.real_limits
def test_the_heartbeat_notices_a_frozen_worker_behind_a_large_request():
    with LaunchedCluster(*ECHO) as cluster, asker(cluster.address) as client:
        frozen = freeze_next_worker(cluster, client)
        reply = client.ask(bytes(1_000_000))
        assert (reply.body, reply.tried) == (bytes(1_000_000), [(frozen, "died")])


@pytest.mark.skipif(sys.platform != "linux", reason="its kernel tells")
@pytest.mark.parametrize(
    ("size_bytes", "status", "why"),
    [(100_000, 200, "undelivered"), (300_000, 200, "undelivered"), (5_000_000, 503, "died")],
)
def test_an_unread_once_request_goes_on_if_the_kernel_took_all_of_it(size_bytes, status, why):
    with LaunchedCluster(*ECHO) as cluster, asker(cluster.address) as client:
        frozen = freeze_next_worker(cluster, client)
        number = client.send(bytes(size_bytes), once=True)
        os.kill(cluster.wait_for_holder()["pid"], signal.SIGKILL)
        reply = client.reply(number)
        assert (reply.status, reply.tried) == (status, [(frozen, why)])


@pytest.mark.parametrize("setup", ["", SMALL_BUFFER], ids=["usual buffer", "8 KiB"])
def test_a_large_request_to_a_frozen_worker_holds_up_nobody(setup, tmp_path):
    (tmp_path / "sitecustomize.py").write_text(Path(raised_limits.__file__).read_text() + setup)
    env, payload = {"PYTHONPATH": python_path(tmp_path)}, os.urandom(8_000_000)
    with LaunchedCluster(*ECHO, env=env) as cluster, asker(cluster.address) as client:
        frozen = freeze_next_worker(cluster, client)
        large = client.send(payload)
        cluster.wait_for_holder()
        for size_bytes in (1, 50_000, 2_000_000):
            assert client.ask(payload[:size_bytes]).body == payload[:size_bytes]
        assert client.owed == 1
        cluster.kill(frozen, signal.SIGCONT)
        assert (client.reply(large).worker, client.reply(large).body) == (frozen, payload)
