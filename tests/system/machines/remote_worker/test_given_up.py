"""A remote worker is killed when a local one would be: at its attempt's limit, or by cancel()."""

import socket

import pytest

from balancer.protocol.wire.zmtp.kill_order import encode_order, new_token
from tests.support.clients import asker
from tests.support.cluster import LONG_TIMEOUTS
from tests.support.clusters.steps import wait_for_queue
from tests.support.machines.remote_worker import Worker, cluster_for, linked, wait_for_links
from tests.support.processes import is_alive
from tests.support.waiting import NEVER_S, PATIENCE_S, wait_until

SHORT_TRY = (*LONG_TIMEOUTS, "--try-timeout", "3s")
SLOW_START = "tests.support.handlers.remote_worker_jobs:SlowStart"
GIVEN_UP = "is busy with a request that the cluster no longer waits for"


@pytest.mark.short_limit
def test_a_hung_remote_worker_is_replaced_after_the_try_timeout_of_the_call(tmp_path):
    with linked(tmp_path, *LONG_TIMEOUTS) as (worker, cluster):
        before = cluster.client.call.pid(0)
        reply = cluster.client.send(
            str(tmp_path / "begun"), route="spin", timeout=NEVER_S, try_timeout=0.2, once=True
        )
        assert [attempt.why for attempt in reply.tried] == ["timeout"]
        worker.wait_for_log(" in spin\n")
        assert cluster.client.call.pid(0) != before


def test_a_cancelled_call_replaces_its_remote_worker_and_the_next_call_waits_for_it(tmp_path):
    with linked(tmp_path, *LONG_TIMEOUTS, handler=SLOW_START) as (worker, cluster):
        before = cluster.client.call.pid(0)
        call = cluster.client.submit(str(tmp_path / "begun"), route="spin", timeout=NEVER_S)
        wait_until((tmp_path / "begun").exists)
        waiting = cluster.client.submit(0, route="pid")
        wait_for_queue(cluster, 1)
        call.cancel()
        assert waiting.result() != before
        assert GIVEN_UP in worker.log()
        assert "refused" not in worker.log()
        cluster.wait_for_log("remote-1 is lost: it hangs, or no client needs its result")


@pytest.mark.short_limit
def test_a_hung_remote_worker_is_replaced_although_its_client_has_left(tmp_path):
    with linked(tmp_path, *SHORT_TRY) as (worker, cluster):
        before = cluster.client.call.pid(0)
        with asker(cluster.address) as client:
            client.send(str(tmp_path / "begun"), route="spin")
            wait_until((tmp_path / "begun").exists)
        worker.wait_for_log(GIVEN_UP)
        wait_until(lambda: not is_alive(before))


@pytest.mark.short_limit
def test_an_overdue_remote_worker_may_finish_its_job(tmp_path):
    with linked(tmp_path, *LONG_TIMEOUTS) as (_, cluster):
        before = cluster.client.call.pid(0)
        assert cluster.client.send(4, route="sleep", timeout=1).status == 504
        assert cluster.client.call.pid(0) == before


@pytest.mark.short_limit
def test_a_hung_remote_worker_is_replaced_and_another_answers(tmp_path):
    for name in "ab":
        (tmp_path / name).mkdir()
    with (
        Worker(tmp_path / "a") as one,
        Worker(tmp_path / "b") as other,
        cluster_for(tmp_path, [one.address, other.address], *SHORT_TRY) as cluster,
    ):
        wait_for_links(cluster, 2)
        reply = cluster.client.send(str(tmp_path / "begun"), route="spin_once", timeout=NEVER_S)
        assert reply.status == 200
        wait_for_links(cluster, 3)
        assert sorted(worker.log().count(GIVEN_UP) for worker in (one, other)) == [0, 1]


def test_an_order_with_another_token_kills_nothing(tmp_path):
    with linked(tmp_path, *LONG_TIMEOUTS) as (worker, cluster):
        before = cluster.client.call.pid(0)
        with socket.create_connection(("127.0.0.1", worker.port), PATIENCE_S) as peer:
            peer.sendall(encode_order(new_token()))
            while peer.recv(100):
                pass
        assert cluster.client.call.sleep(1) == before
