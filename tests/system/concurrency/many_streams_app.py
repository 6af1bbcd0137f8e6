"""An application and a function whose streams stay open until the file GATE exists.

Each stream has two events: the pid of its worker, and "last". It adds a byte to the file ENDS when
it ends.
"""

import asyncio
import os
from contextlib import aclosing
from functools import cache

from starlette.applications import Starlette
from starlette.responses import PlainTextResponse, StreamingResponse
from starlette.routing import Route


@cache
def _watcher():
    """Return the one task of this process that looks for the gate."""

    async def watch():
        while not os.path.exists(os.environ["GATE"]):
            await asyncio.sleep(0.05)

    return asyncio.create_task(watch())


async def values(_=None):
    try:
        yield os.getpid()
        await asyncio.shield(_watcher())
        yield "last"
    finally:
        with open(os.environ["ENDS"], "ab") as ends:
            ends.write(b".")


async def events(_):
    async def lines():
        async with aclosing(values()) as stream:
            async for value in stream:
                yield f"data: {value}\n\n"

    return StreamingResponse(lines(), media_type="text/event-stream")


async def ordinary(_):
    return PlainTextResponse("ordinary")


app = Starlette(routes=[Route("/events", events), Route("/", ordinary, methods=["GET", "POST"])])
