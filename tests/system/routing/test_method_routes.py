"""A class whose methods each serve the route of their name."""

import asyncio
import os
import signal

import pytest

from balancer import AsyncClient, Client
from tests.support.cluster import LaunchedCluster
from tests.support.clusters.steps import balancer_pid, totals
from tests.support.waiting import PATIENCE_S

PICTURES = "tests.support.handlers.jobs:Pictures"


def test_each_route_has_its_method_and_an_unknown_one_is_refused_at_once() -> None:
    with (
        LaunchedCluster(PICTURES, "workers.demo:echo", "-w", "1") as cluster,
        Client(cluster.address) as client,
    ):
        cluster.wait_for_workers(2)
        assert client.call(3, route="resize") == ["resized", 3]
        assert client.call(3, route="crop") == ["cropped", 3]
        assert client.call(3, route="forget") is None
        assert client.call(3) == 3
        reply = client.send(3, route="rotate")
        assert (reply.status, reply.reason, reply.attempts) == (404, "no_route", 0)


@pytest.fixture(scope="module")
def cluster():
    with LaunchedCluster(
        PICTURES, "-w", "1", "--batch-max", "16", "--batch-budget", "5s"
    ) as cluster:
        yield cluster


def test_a_batch_may_hold_requests_of_several_routes(cluster):
    async def ask(address: str) -> list[list[object]]:
        async with AsyncClient(address) as client:
            routes = ["resize", "crop"] * 500
            calls = [client.call(number, route=route) for number, route in enumerate(routes)]
            return await asyncio.gather(*calls)

    answers = asyncio.run(ask(cluster.address))
    assert totals(cluster)["batches"] > 0
    assert answers == [["cropped" if n % 2 else "resized", n] for n in range(1000)]


def test_routes_are_known_to_the_next_balancer_too(cluster):
    with Client(cluster.address, timeout=PATIENCE_S) as client:
        os.kill(balancer_pid(cluster), signal.SIGKILL)
        assert client.call(3, route="crop") == ["cropped", 3]
        assert client.send(3).reason == "no_route"
