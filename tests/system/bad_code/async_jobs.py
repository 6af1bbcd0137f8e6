"""Async handlers that end badly. They are apart, so that other workers need not import asyncio."""

import asyncio
import os

from balancer import current, task
from tests.support.containment.jobs import Upload, hang, working, write_temp_file


class AsyncJobs:
    @task
    async def hang(self, folder, how):
        _upload = Upload(folder)
        with working(folder):
            if how == "blocks":
                hang("")
            await asyncio.Event().wait()

    @task
    async def list_temp_dir(self, folder):
        write_temp_file(folder)
        await asyncio.sleep(0.05)
        return os.listdir(current().temp_dir)


async def asgi(scope, receive, send):
    if scope["type"] != "http":
        return
    _upload = Upload(scope["query_string"].decode())
    with working(scope["query_string"].decode()):
        if scope["path"] == "/hang":
            await asyncio.Event().wait()
    await send({"type": "http.response.start", "status": 200})
    await send({"type": "http.response.body", "body": b"ok"})
