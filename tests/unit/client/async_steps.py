"""Steps that the tests of ``AsyncClient`` share."""

import asyncio
from collections.abc import AsyncIterator, Coroutine
from typing import Any

from tests.support.waiting import PATIENCE_S, wait_until_async


def run(main: Coroutine[Any, Any, None]) -> None:
    async def in_time() -> None:
        async with asyncio.timeout(PATIENCE_S):
            await main

    asyncio.run(in_time())


async def numbers(count: int) -> AsyncIterator[int]:
    for number in range(count):
        await asyncio.sleep(0)
        yield number


async def has_come(up: Any, count: int) -> None:
    await wait_until_async(lambda: len(up.asked) >= count, what=f"{count} requests")
