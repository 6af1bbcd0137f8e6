"""A stream is one request, and the death of a worker with a batch is one death."""

import re

import pytest

from balancer import Client
from balancer.errors import HandlerError
from tests.support.clients import asker, plain_client
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster, command_here
from tests.support.clusters.steps import totals
from tests.support.http import HttpClient
from tests.support.ports import free_port
from tests.support.waiting import PATIENCE_S, wait_until

STREAMS = ("tests.support.handlers.streaming_jobs:Jobs", "-w", "1", *LONG_TIMEOUTS)


def test_max_requests_counts_streams_and_not_their_chunks():
    arguments = (*STREAMS, "--max-requests", "4")
    with (
        LaunchedCluster(*arguments) as cluster,
        Client(cluster.address, timeout=PATIENCE_S) as client,
    ):
        for _ in range(3):
            assert len(list(client.stream.count(40))) == 40
        # A replacement that had begun by now would keep its own reason.
        assert command_here("restart", "--wait", "--name", cluster.name).returncode == 0
        assert "restart asked for" in cluster.wait_for_log("Jobs-1      replaced")
        for _ in range(4):
            assert list(client.stream.count_async(2)) == [0, 1]
        cluster.wait_for_log("served 4 requests")


def test_a_stream_is_one_request_in_the_log_the_status_and_the_metrics():
    page = HttpClient(free_port())
    arguments = (*STREAMS, "--access-log", "--dashboard", page.host)
    with (
        LaunchedCluster(*arguments) as cluster,
        Client(cluster.address, timeout=PATIENCE_S) as client,
    ):
        [(name, _, _), *_] = client.stream.describe(7)
        assert list(client.stream.count(0)) == []
        with pytest.raises(HandlerError):
            list(client.stream.fail_after(5))
        cluster.wait_for_log("answered 500")
        lines = re.findall(r"request (\S+) answered (\d+)", cluster.log())
        assert ([status for _, status in lines], lines[0][0]) == (["200", "200", "500"], name)
        counted = totals(cluster)
        assert (counted["requests"], counted["tries"], counted["open"]) == (3, 3, 0)
        assert cluster.worker("Jobs-1")["served"] == 3
        wait_until(lambda: 'status="500"} 1.0' in page.get("/metrics").text)
        assert 'status="200"} 2.0' in page.get("/metrics").text


def test_a_stream_is_open_between_its_chunks_and_ends_with_its_worker():
    with LaunchedCluster(*STREAMS) as cluster, plain_client(cluster.address) as client:
        client.send(9, hello=True, stream="s", route="describe")
        name = client.receive()["body"][0]
        client.send(None, hello=True, next="s")
        assert client.receive()["status"] == 206
        assert (totals(cluster)["open"], cluster.worker("Jobs-1")["request"]) == (1, name)
        traced = command_here("trace", name, "--json", "--name", cluster.name).stdout
        assert '"open"' in traced
        cluster.kill("Jobs-1")
        cluster.wait_for_log(f"request {name} answered 503 stream_over")
        client.send(None, hello=True, next="s")
        assert client.receive()["status"] == 503
        counted = totals(cluster)
        assert (counted["requests"], counted["by_status"], counted["open"]) == (1, {"503": 1}, 0)


def test_a_worker_that_dies_with_a_batch_dies_once():
    page = HttpClient(free_port())
    batches = ("--batch-max", "6", "--batch-wait", f"{2 * PATIENCE_S}s", *LONG_TIMEOUTS)
    arguments = (
        "tests.support.handlers.jobs:Together",
        "-w",
        "1",
        "--dashboard",
        page.host,
        *batches,
    )
    with LaunchedCluster(*arguments, "--strikes", "1") as cluster, asker(cluster.address) as client:
        wait_until(lambda: page.get("/readyz").status == 200)
        numbers = [client.send(request) for request in (0, 1, 2, 3, 4, "crash")]
        assert [client.reply(number).status for number in numbers] == [200] * 5 + [500]
        # The request "crash" has killed a second worker, alone.
        status = wait_until(lambda: (found := cluster.look())["totals"] and found)
        assert status["workers"][0]["died"] == 2
        assert sum(pool["tries"]["died"] for pool in status["pools"]) == 7

        def count_shown(words: str) -> int:
            events = page.get("/worker/Together-1.json").json["events"]
            return sum(words in one["text"] for one in events)

        wait_until(lambda: count_shown("which died") >= 2 and count_shown("answered 200"))
        assert (count_shown("which died"), count_shown("answered 200")) == (2, 1)
