"""Handlers that count the turns which their worker's event loop makes while it is idle."""

import asyncio
import selectors

IDLE_S = 0.3
_counts = []


async def _count_turns():
    turns, select = [], selectors.DefaultSelector.select

    def counted(selector, timeout=None):
        turns.append(timeout)
        return select(selector, timeout)

    selectors.DefaultSelector.select = counted
    await asyncio.sleep(IDLE_S)
    selectors.DefaultSelector.select = select
    return len(turns)


async def turns(path):
    """Begin to count in the background, and write the count into the file."""

    async def count_and_write():
        count = await _count_turns()
        with open(path, "w") as file:
            file.write(f"{count}\n")

    _counts.append(asyncio.create_task(count_and_write()))
    return "counting"


async def app(scope, receive, send):
    if scope["type"] == "http":
        await turns(scope["path"])
        await send({"type": "http.response.start", "status": 200})
        await send({"type": "http.response.body"})
