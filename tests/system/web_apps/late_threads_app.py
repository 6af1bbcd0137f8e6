"""An application that answers with the pid of its worker, and leaves work behind in a thread."""

import asyncio
import os
import threading
import time
from concurrent.futures import ThreadPoolExecutor

import anyio.to_thread
from starlette.applications import Starlette
from starlette.responses import PlainTextResponse, StreamingResponse
from starlette.routing import Route

OWN_POOL = ThreadPoolExecutor()
POOLS = {
    "anyio": anyio.to_thread.run_sync,
    "asyncio": asyncio.to_thread,
    "own": lambda *job: asyncio.get_running_loop().run_in_executor(OWN_POOL, *job),
}
tasks = set()


def wait_for_ever():
    threading.Event().wait()


async def hang(in_thread):
    await in_thread(wait_for_ever)


async def poll(in_thread):
    while True:
        await in_thread(time.sleep, 0.3)


async def start(request):
    job = {"hang": hang, "poll": poll}[request.path_params["job"]]
    tasks.add(asyncio.create_task(job(POOLS[request.path_params["pool"]])))
    return PlainTextResponse(str(os.getpid()))


async def events(request):
    def one_event():
        yield f"{os.getpid()}\n"
        wait_for_ever()

    return StreamingResponse(one_event(), media_type="text/event-stream")


async def pid(request):
    return PlainTextResponse(str(os.getpid()))


app = Starlette(routes=[Route("/", pid), Route("/events", events), Route("/{job}/{pool}", start)])


def wsgi(environ, start_response):
    start_response("200 OK", [])
    return []
