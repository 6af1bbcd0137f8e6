"""Large uploads take turns, so that they leave room in the balancer's queue."""

import asyncio
from types import SimpleNamespace

import pytest

from balancer.web.gateway.large_bodies.upload_queue import UploadQueue
from tests.support.waiting import PATIENCE_S

LIMITS = SimpleNamespace(queue_limit_bytes=100)


def turn(queue, size_bytes, timeout_s=PATIENCE_S):
    return queue.turn(size_bytes, asyncio.get_running_loop().time() + timeout_s)


def test_uploads_share_three_quarters_of_the_queue_until_a_deadline():
    async def upload():
        queue = UploadQueue(LIMITS)
        async with turn(queue, 50), turn(queue, 25):
            with pytest.raises(TimeoutError):
                async with turn(queue, 1, timeout_s=0.001):
                    pass
        async with turn(queue, 500):  # too large for the share, but alone
            pass

    asyncio.run(upload())


def test_a_small_upload_does_not_overtake_a_large_one_that_waits():
    queue, admitted = UploadQueue(LIMITS), []

    async def upload(size_bytes):
        async with turn(queue, size_bytes):
            admitted.append(size_bytes)

    async def upload_three():
        await asyncio.gather(upload(50), upload(75), upload(1))

    asyncio.run(upload_three())
    assert admitted == [50, 75, 1]
