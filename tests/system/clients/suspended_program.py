"""A program that reads a map with large results, and its handler.

Usage: python -m tests.system.clients.suspended_program READER ADDRESS GATE [KEY]
"""

import asyncio
import os
import sys

from balancer import AsyncClient, Client
from tests.support.waiting import NEVER_S, wait_until

PAGES, PAGE_BYTES = 50, 4_000_000


def render(gate):
    wait_until(lambda: os.path.exists(gate))
    return bytes(PAGE_BYTES)


def read_map(address, gate, key=None):
    with Client(address, timeout=NEVER_S, key=key) as client:
        return sum(len(page) == PAGE_BYTES for page in client.map([gate] * PAGES))


def read_async_map(address, gate):
    async def read():
        async with AsyncClient(address, timeout=NEVER_S) as client:
            return sum([len(page) == PAGE_BYTES async for page in client.map([gate] * PAGES)])

    return asyncio.run(read())


if __name__ == "__main__":
    print(globals()[sys.argv[1]](*sys.argv[2:]))
