"""Requests with a key keep to their worker, and only those of a killed worker move."""

import time

from balancer import Client
from tests.support.clients import asker
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.clusters.steps import WORK, wait_for_queue
from tests.support.waiting import wait_until

KEYS = [f"user-{number}" for number in range(40)]


def test_only_the_keys_of_a_killed_worker_move_and_they_come_back(gate):
    gate.open()
    env = {"START_GATE": gate.path}
    with (
        LaunchedCluster("tests.support.handlers.gated_start:work", "-w", "3", env=env) as cluster,
        Client(cluster.address) as client,
    ):
        cluster.wait_for_workers(3)
        before = _answered_by(client)
        assert set(before.values()) == {(f"work-{n}", "hit") for n in (1, 2, 3)}
        gate.close()
        cluster.kill("work-2")
        during = _answered_by(client)
        moved = {key for key in KEYS if during[key] != before[key]}
        assert moved == {key for key in KEYS if before[key][0] == "work-2"}
        assert {during[key] for key in moved} == {("work-1", "moved"), ("work-3", "moved")}
        gate.open()
        wait_until(lambda: _answered_by(client) == before, what="the keys come back")


def _answered_by(client):
    replies = {key: client.send({}, key=key) for key in KEYS}
    return {key: (reply.worker, reply.sticky) for key, reply in replies.items()}


def test_a_busy_worker_is_waited_for_while_other_requests_pass(gate):
    options = ("-w", "2", *LONG_TIMEOUTS)
    with LaunchedCluster(WORK, *options) as cluster, asker(cluster.address) as client:
        cluster.wait_for_workers(2)
        numbers = [client.send({"until": gate.path}, key="ann"), client.send({}, key="ann")]
        assert client.ask({}).status == 200
        wait_for_queue(cluster, 1)
        gate.open()
        assert [client.reply(number).fields["sticky"] for number in numbers] == ["hit", "hit"]


def test_a_busy_worker_is_left_after_sticky_wait(gate):
    options = ("-w", "2", "--sticky-wait", "300ms", *LONG_TIMEOUTS)
    with LaunchedCluster(WORK, *options) as cluster, asker(cluster.address) as client:
        cluster.wait_for_workers(2)
        sent_at = time.monotonic()
        first = client.send({"until": gate.path}, key="ann")
        second = client.ask({}, key="ann")
        gate.open()
        assert (client.reply(first).fields["sticky"], second.fields["sticky"]) == ("hit", "moved")
        assert second.at - sent_at >= 0.3
