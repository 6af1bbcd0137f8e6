"""``Cluster.submit`` has as many calls in flight as the workers and lanes can run."""

import asyncio

import pytest

from balancer import Cluster
from tests.support.waiting import PATIENCE_S

LANES = 100
arrived = []
everyone = asyncio.Event()


async def meet(number):
    arrived.append(number)
    if len(arrived) == LANES:
        everyone.set()
    await asyncio.wait_for(everyone.wait(), PATIENCE_S)
    return number


def test_submitted_calls_fill_all_lanes():
    with Cluster(meet, workers=1, concurrency=LANES, try_timeout=PATIENCE_S) as cluster:
        futures = [cluster.submit(number) for number in range(LANES)]
        assert [future.result() for future in futures] == [*range(LANES)]


@pytest.mark.parametrize(
    ("pools", "options", "size"),
    [
        ([{"concurrency": 8}], {}, 64),
        ([{"concurrency": 300}, {"name": "small", "concurrency": 80}], {}, 80),
        ([{"concurrency": 300}], {"client_limit": 200}, 100),
        ([{"concurrency": 70, "workers": "1..3"}], {}, 70),
    ],
)
def test_the_smallest_pool_and_client_limit_bound_the_window(pools, options, size):
    with Cluster([{"handler": meet, "workers": 1} | pool for pool in pools], **options) as cluster:
        assert cluster._items_in_flight_max == size
