"""A call with ``once`` uses up its id only if it may have entered its function."""

from collections.abc import Iterator
from typing import Any

import pytest

from balancer import Cluster, errors
from tests.support.waiting import PATIENCE_S
from tests.system.clients.payments import PayAll, pay, pay_in_parts

POOLS: dict[str, dict[str, Any]] = {
    "plain": {"handler": pay},
    "lanes": {"handler": pay_in_parts, "concurrency": 2},
    "batch": {"handler": PayAll},
}


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    pools = [pool | {"routes": [route]} for route, pool in POOLS.items()]
    cluster = Cluster(pools, workers=1, timeout=PATIENCE_S)
    with cluster:
        yield cluster


@pytest.mark.parametrize("route", POOLS)
def test_refused_arguments_leave_the_id_for_the_corrected_call(
    cluster: Cluster, route: str
) -> None:
    payloads = [{"sum": "x"}, {"amount": "x"}, {"amount": 0}, {"amount": 5}, {"amount": 5}]
    replies = [cluster.send(one, route=route, once=True, id=route) for one in payloads]
    assert [reply.status for reply in replies] == [400, 400, 400, 200, 409]


@pytest.mark.parametrize("route", POOLS)
def test_a_refusal_by_the_function_uses_up_the_id(cluster: Cluster, route: str) -> None:
    payloads = [{"amount": 0}, {"amount": -1}, {"amount": 5}]
    replies = [cluster.send(one, route=route, once=True, id=f"own {route}") for one in payloads]
    assert [reply.status for reply in replies] == [400, 400, 409]


def test_refused_arguments_leave_the_id_of_a_stream(cluster: Cluster) -> None:
    with pytest.raises(errors.BadRequest):
        list(cluster.stream({}, route="lanes", once=True, id="stream"))
    assert [*cluster.stream({"amount": 5}, route="lanes", once=True, id="stream")] == [5]
