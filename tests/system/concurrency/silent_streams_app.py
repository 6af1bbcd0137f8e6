"""An application whose event stream is silent for a while."""

import asyncio
import os
import time
from pathlib import Path

from balancer.worker.app.exchange import Exchange
from tests.support.waiting import NEVER_S, wait_until_async


async def app(scope, receive, send):
    """Send the pid. After the seconds in the query, send how many messages have left meanwhile."""

    async def event(value):
        body = f"data: {value}\n\n".encode()
        await send({"type": "http.response.body", "body": body, "more_body": True})

    assert scope["type"] == "http"
    await receive()
    if scope["path"] == "/busy":
        return await wait_without_listening(receive, Path(scope["query_string"].decode()))
    await send({"type": "http.response.start", "status": 200})
    await event(os.getpid())
    sent, original = [], Exchange._send
    Exchange._send = lambda *arguments: (sent.append(1), original(*arguments))
    await asyncio.sleep(float(scope["query_string"]))
    if scope["path"] == "/blocks":
        time.sleep(NEVER_S)
    await event(len(sent))
    await receive()


async def wait_without_listening(receive, file):
    file.touch()
    await wait_until_async(lambda: receive.__self__._exchange.client_has_left)
    file.write_text((await receive())["type"])
