"""An application whose requests go on until the file "gate" exists in the folder NOTES.

Each request writes what happens to it into a file of that folder, which its query names.
"""

import asyncio
import gc
import os
import time
from contextlib import asynccontextmanager
from pathlib import Path

from starlette.applications import Starlette
from starlette.responses import PlainTextResponse, StreamingResponse
from starlette.routing import Route

from balancer import replace_worker
from tests.support.waiting import NEVER_S

GATE_CHECK_S = 0.02


def note(name, what):
    with Path(os.environ["NOTES"], name).open("a") as file:
        print(what, file=file)


def is_gate_open():
    return Path(os.environ["NOTES"], "gate").exists()


async def pass_gate():
    async with asyncio.timeout(NEVER_S):
        while not is_gate_open():
            await asyncio.sleep(GATE_CHECK_S)


async def parts(name, kind):
    try:
        note(name, "begun")
        yield "first "
        while kind == "busy" and not is_gate_open():
            time.sleep(0.002)
            await asyncio.sleep(0)
            yield "two parts "
            yield "for one await "
        await pass_gate()
        yield "last"
    except BaseException as error:
        note(name, type(error).__name__)
        raise


async def listen(name, receive):
    note(name, (await receive())["type"])


async def respond(request):
    name, kind = request.query_params["name"], request.path_params["kind"]
    if "replace" in request.query_params:
        replace_worker()
    if kind != "unanswered":
        return StreamingResponse(parts(name, kind))
    await request.body()
    listener = asyncio.create_task(listen(name, request.receive))
    note(name, "begun")
    try:
        await pass_gate()
    except asyncio.CancelledError:
        note(name, "CancelledError")
        raise
    finally:
        listener.cancel()
    note(name, "finished")
    return PlainTextResponse("last")


@asynccontextmanager
async def lifespan(_):
    gc.disable()  # a collection would close a generator that the cancellation has missed
    yield
    note("lifespan", "shutdown")


app = Starlette(routes=[Route("/{kind}", respond, methods=["POST"])], lifespan=lifespan)
