"""Functions that return large results or stream tokens, and the same in FastAPI."""

import json
from datetime import date
from functools import cache

import fastapi
import numpy
import pydantic
from fastapi.responses import StreamingResponse

_WRITER = pydantic.TypeAdapter(list)


def _record(number):
    lines = [{"sku": f"A-{number}-{n}", "price": n * 1.25} for n in range(1 + number % 4)]
    return {"id": number, "day": date.fromordinal(738_000 + number), "lines": lines}


@cache
def records(count):
    return [*map(_record, range(count))]


@cache
def vectors(count):
    return numpy.random.default_rng(1).random((count, 384), "float32")


def tokens(count):
    for number in range(count):
        yield f" word{number % 97}"


asgi = fastapi.FastAPI()


def _as_json(items):
    """Write the items as FastAPI does with a response model, which is its fastest way."""
    return fastapi.Response(_WRITER.dump_json(items), media_type="application/json")


@asgi.post("/records")
async def asgi_records(request: fastapi.Request):
    return _as_json(records(await request.json()))


@asgi.post("/vectors")
async def asgi_vectors(request: fastapi.Request):
    return _as_json(vectors(await request.json()).tolist())


@asgi.post("/tokens")
async def asgi_tokens(request: fastapi.Request):
    async def events(count):
        for token in tokens(count):
            yield f"data: {json.dumps(token)}\n\n"

    return StreamingResponse(events(await request.json()), media_type="text/event-stream")
