"""A FastAPI application whose views call the function behind it, fail, or never end."""

import asyncio
import os
from pathlib import Path

from fastapi import BackgroundTasks, FastAPI
from fastapi.responses import PlainTextResponse, StreamingResponse

from balancer import AsyncClient
from tests.support.waiting import NEVER_S

app = FastAPI()
client = AsyncClient(os.environ["CLUSTER_BIND"])


@app.exception_handler(Exception)
async def apologise(request, error):
    return PlainTextResponse("sorry", 503)


@app.get("/twice")
async def twice():
    return [await client.call("a"), await client.call("b")]


@app.get("/refused-call")
async def refused_call():
    return await client.call("a")


@app.get("/raise")
async def fail():
    raise KeyError("in the view")


@app.get("/later", status_code=404)
async def later(tasks: BackgroundTasks):
    tasks.add_task(lambda: 1 / 0)


@app.post("/hang/{name}")
async def hang(name: str):
    Path(name).touch()
    await asyncio.sleep(NEVER_S)


@app.get("/endless")
async def endless():
    async def ticks():
        while True:
            yield "data: tick\n\n"
            await asyncio.sleep(0.1)

    return StreamingResponse(ticks(), media_type="text/event-stream")
