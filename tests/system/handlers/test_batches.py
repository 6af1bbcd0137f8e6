"""Requests that travel together, through a real cluster."""

import time

from balancer import Client
from balancer.errors import HandlerError, Poisoned
from tests.support.clients import asker
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.clusters.steps import totals
from tests.support.waiting import PATIENCE_S

TOGETHER = "tests.support.handlers.jobs:Together"


def test_requests_wait_until_their_batch_is_full_and_come_in_one_list():
    options = ("-w", "1", "--batch-max", "8", "--batch-wait", f"{2 * PATIENCE_S}s", *LONG_TIMEOUTS)
    with LaunchedCluster(TOGETHER, *options) as cluster, asker(cluster.address) as client:
        numbers = [client.send(number) for number in range(24)]
        assert [client.reply(number).body for number in numbers] == [[n, 8] for n in range(24)]


def test_without_batch_max_every_request_is_a_list_of_its_own():
    with LaunchedCluster(TOGETHER, "-w", "1") as cluster, Client(cluster.address) as client:
        assert list(client.map(range(30))) == [[number, 1] for number in range(30)]


def test_requests_for_a_plain_function_are_batched_and_each_gets_its_own_answer():
    options = ("-w", "1", "--batch-max", "32", "--batch-budget", "5s")
    with (
        LaunchedCluster("workers.demo:echo", *options) as cluster,
        Client(cluster.address) as client,
    ):
        assert list(client.map(range(2000))) == list(range(2000))
        counted = totals(cluster)
    assert counted["batched"] > counted["batches"] > 0


def test_the_other_requests_of_a_batch_with_a_poison_request_are_answered():
    options = ("-w", "2", "--batch-max", "8", "--batch-wait", "100ms", *LONG_TIMEOUTS)
    with (
        LaunchedCluster(TOGETHER, *options) as cluster,
        Client(cluster.address, timeout=PATIENCE_S) as client,
    ):
        answers = list(client.map([*range(20), "crash", *range(20, 39)], return_exceptions=True))
        assert totals(cluster)["batches"] > 0
    assert isinstance(answers.pop(20), Poisoned)
    assert [answer[0] for answer in answers] == list(range(39))


def test_a_bad_request_fails_alone_and_a_lone_one_starts_after_batch_wait():
    payloads = [{"no": "number"} if number % 50 == 25 else number for number in range(128)]
    options = ("-w", "1", "--batch-max", "32", "--batch-wait", "200ms")
    with (
        LaunchedCluster("tests.support.handlers.jobs:Sums", *options) as cluster,
        Client(cluster.address) as client,
    ):
        answers = list(client.map(payloads, window=128, return_exceptions=True))
        assert totals(cluster)["batches"] > 0
        began_at = time.monotonic()
        assert client.call(1) == 2
        assert time.monotonic() - began_at >= 0.2
    for payload, answer in zip(payloads, answers, strict=True):
        if isinstance(payload, int):
            assert answer == payload + 1
        else:
            assert isinstance(answer, HandlerError)
