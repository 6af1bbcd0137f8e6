"""A slow name server delays only the endpoints that need it."""

import sched
import socket
import threading

from balancer.router.links import host_names
from balancer.router.links.host_names import HostNames
from tests.support.machines.remote_worker import Worker, cluster_for, wait_for_links
from tests.support.waiting import PATIENCE_S


def test_a_worker_is_reached_through_a_lookup(tmp_path):
    # getaddrinfo resolves this short form without a name server.
    with Worker(tmp_path) as worker, cluster_for(tmp_path, f"tcp://127.1:{worker.port}") as cluster:
        wait_for_links(cluster, 1)
        assert cluster.client.call.echo(1) == 1


def test_a_slow_lookup_runs_once_and_blocks_no_other_address(monkeypatch):
    may_answer, asked, results, timers = threading.Event(), [], [], sched.scheduler()

    def name_server(host, *_, **__):
        asked.append(host)
        may_answer.wait(PATIENCE_S)
        return [(0, 0, 0, "", (one, 0)) for one in ("::1", "127.0.0.2")]

    monkeypatch.setattr(socket, "getaddrinfo", name_server)
    names = HostNames(lambda delay_s, call: timers.enter(delay_s, 0, call))
    with monkeypatch.context() as patch:
        patch.setattr(host_names, "LOOKUP_TIMEOUT_S", 0.05)
        for address in ("tcp://slow.test:1", "tcp://slow.test:2", "tcp://127.0.0.1:3"):
            names.resolve(address, results.append)
    timers.run()
    assert results == [["tcp://127.0.0.1:3"], [], []]

    names.resolve("tcp://slow.test:1", results.append)
    may_answer.set()
    timers.run()
    assert results[-1] == ["tcp://127.0.0.2:1", "tcp://[::1]:1"]
    assert asked == [b"slow.test"]
