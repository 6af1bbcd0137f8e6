"""The ways to send a batch. Each returns a result or an exception for each item, in order.

None passes a timeout, because a ``submit`` with one is no item. The cluster's options set it.
"""

import asyncio

from balancer import AsyncClient, Client


def by_map(address, items, once):
    with Client(address) as client:
        return list(client.map(items, once=once, return_exceptions=True))


def by_submit(address, items, once):
    with Client(address) as client:
        futures = [client.submit(item, once=once) for item in items]
        return [future.exception() or future.result() for future in futures]


def by_async_map(address, items, once):
    async def send():
        async with AsyncClient(address) as client:
            return [one async for one in client.map(items, once=once, return_exceptions=True)]

    return asyncio.run(send())


def by_async_submit(address, items, once):
    async def send():
        async with AsyncClient(address) as client:
            tasks = [client.submit(item, once=once) for item in items]
            return await asyncio.gather(*tasks, return_exceptions=True)

    return asyncio.run(send())


SENDERS = (by_map, by_submit, by_async_map, by_async_submit)
