"""An ASGI application whose streams block the event loop between their parts."""

import asyncio
import gc
import time
from contextlib import asynccontextmanager
from pathlib import Path

from starlette.applications import Starlette
from starlette.middleware import Middleware
from starlette.middleware.base import BaseHTTPMiddleware
from starlette.responses import PlainTextResponse, StreamingResponse
from starlette.routing import Route

from tests.support.waiting import NEVER_S, wait_until

STEPS = 4
model = asyncio.Lock()


async def progress(request):
    """After the parts of each step, block until the client confirms them with a file."""
    query = request.query_params

    async def lines():
        for step in range(STEPS):
            for _ in range(int(query["parts"])):
                yield f"{step}\n"
            if query["awaits"] == "True":
                await asyncio.sleep(0)
            wait_until(Path(query["folder"], str(step)).exists)

    return StreamingResponse(lines())


async def tokens(request):
    async def lines():
        ends_at = time.monotonic() + NEVER_S
        async with model:
            while time.monotonic() < ends_at:
                time.sleep(0.005)
                yield "token\n"

    return StreamingResponse(lines())


async def state(request):
    return PlainTextResponse("locked" if model.locked() else "free")


@asynccontextmanager
async def lifespan(_):
    gc.disable()  # or Python's own collection would close the generator sooner or later
    yield


passing = Middleware(BaseHTTPMiddleware, dispatch=lambda request, call_next: call_next(request))
routes = [
    Route("/progress", progress),
    Route("/tokens", tokens),
    Route("/wrapped", tokens, middleware=[passing]),
    Route("/state", state),
]
app = Starlette(routes=routes, lifespan=lifespan)
