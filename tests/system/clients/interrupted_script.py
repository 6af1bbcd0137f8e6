"""An asyncio script with many open calls, which a test interrupts with Ctrl-C."""

import asyncio
import sys

from balancer import AsyncClient
from balancer.client.connection import asyncio_connection

asyncio_connection.INTERRUPTED_S = 600  # so that a pause of this process changes nothing
CALLS = range(200)


async def submit(client):
    for task in [client.submit(number) for number in CALLS]:
        await task


async def leave_block(client):
    for number in CALLS:
        client.submit(number)


async def gather(client):
    await asyncio.gather(*map(client.call, CALLS), *map(client.submit, CALLS))


async def own_tasks(client):
    """Await tasks that a cancellation of the main task does not reach."""
    semaphore = asyncio.Semaphore(10)

    async def call(number):
        async with semaphore:
            await asyncio.wait_for(client.call(number), 600)

    async def read(results):
        return [result async for result in results]

    readers = [read(client.map(CALLS)), read(client.stream(1))]
    for next_ended in asyncio.as_completed([*map(call, CALLS), *readers]):
        await next_ended


async def read_map(client):
    async for _ in client.map(CALLS):
        pass


async def read_stream(client):
    async for _ in client.stream(1):
        pass


async def main(address, name):
    async with AsyncClient(address, timeout=600) as client:
        await globals()[name](client)


if __name__ == "__main__":
    asyncio.run(main(*sys.argv[1:]))
