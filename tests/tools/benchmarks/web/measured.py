"""The same small application in Flask and in FastAPI, to measure servers with.

Each run of ``/work`` or ``/wait`` adds its query to the file RUNS_FILE.
"""

import asyncio
import time

import fastapi
import flask
from fastapi.responses import StreamingResponse

from tests.tools.benchmarks.web.measured_function import WAIT_S, note_run, wait

WORK_S = 0.02


def work(query, seconds=WORK_S):
    note_run(query)
    time.sleep(seconds)
    return "done"


wsgi = flask.Flask(__name__)
asgi = fastapi.FastAPI()


@wsgi.get("/items/<int:number>")
def wsgi_item(number):
    return {"number": number, "size": [640, 480]}


@asgi.get("/items/{number}")
async def asgi_item(number: int):
    return {"number": number, "size": [640, 480]}


@wsgi.route("/work", methods=["GET", "POST"])
def wsgi_work():
    return work(flask.request.query_string)


@asgi.api_route("/work", methods=["GET", "POST"])
async def asgi_work(request: fastapi.Request):
    return work(request.scope["query_string"])


@wsgi.route("/wait", methods=["GET", "POST"])
def wsgi_wait():
    return work(flask.request.query_string, WAIT_S)


@asgi.api_route("/wait", methods=["GET", "POST"])
async def asgi_wait(request: fastapi.Request):
    return await wait(request.scope["query_string"])


@asgi.get("/events")
async def asgi_events():
    """Send one event, and then nothing until the client leaves."""

    async def events():
        yield "data: open\n\n"
        await asyncio.Event().wait()

    return StreamingResponse(events(), media_type="text/event-stream")
