"""A ``map`` that is never read is an error when its client is closed."""

import asyncio
import gc
import weakref

import pytest

from balancer import AsyncClient, Client, Cluster
from balancer.client.unread_maps import KEPT_MAX
from tests.support.fakes.fake_balancer import balancing
from tests.support.handlers.embedded_jobs import double

INPUTS = {"list": list, "generator": lambda items: (one for one in items)}
MAPS = {
    "map": lambda client, payloads: client.map(payloads),
    "chunks": lambda client, payloads: client.map(payloads, chunksize=2),
    "function": lambda client, payloads: client.function("double").map(payloads),
}


@pytest.fixture(params=["client", "cluster without processes"])
def client(request):
    with balancing() as up:
        yield Client(up.address) if request.param == "client" else Cluster(double, workers=0)


@pytest.mark.parametrize("begin", MAPS.values(), ids=MAPS)
@pytest.mark.parametrize("make", INPUTS.values(), ids=INPUTS)
def test_the_end_of_the_block_raises(client, begin, make):
    with pytest.raises(RuntimeError, match=r"never read.*list\(client.map"), client:
        begin(client, make([None]))
    client.close()  # the error comes only once


@pytest.mark.parametrize("begin", MAPS.values(), ids=MAPS)
@pytest.mark.parametrize("make", INPUTS.values(), ids=INPUTS)
def test_an_empty_map_may_stay_unread(client, begin, make):
    with client:
        assert list(zip([], begin(client, make([])), strict=False)) == []


def test_a_map_may_be_read_in_part(client):
    with client:
        assert next(client.map([0] * 1000, window=1)) == 0


def test_another_exception_is_not_replaced(client):
    def fail():
        client.map([1])
        raise KeyError

    with pytest.raises(KeyError), client:
        fail()


def test_a_map_of_a_closed_file_is_reported_as_unread(client, tmp_path):
    (path := tmp_path / "lines").write_text("a\n")
    with path.open() as lines:
        client.map(lines)
    with pytest.raises(RuntimeError, match="never read"):
        client.close()


def test_a_server_does_not_keep_all_its_empty_maps(client):
    with client:
        first = INPUTS["generator"]([])
        reference = weakref.ref(first)
        client.map(first)
        del first
        for _ in range(KEPT_MAX):
            client.map([])
        gc.collect()
        assert reference() is None


def test_an_async_client_has_the_same_rule():
    async def numbers():
        yield 1

    async def use(payloads, reads):
        async with AsyncClient(up.address) as client:
            results = client.map(payloads)
            return [one async for one in results] if reads else None

    with balancing() as up:
        for payloads in [1], numbers():
            with pytest.raises(RuntimeError, match="never read"):
                asyncio.run(use(payloads, False))
        assert asyncio.run(use([], False)) is None
        assert asyncio.run(use([1, 2], True)) == [1, 2]
