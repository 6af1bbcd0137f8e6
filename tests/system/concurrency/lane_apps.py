"""An ASGI and a WSGI application. A request's query names the folder of its test."""

import asyncio
import json
import time

from tests.system.concurrency.lane_jobs import is_open, note, report


async def asgi(scope, receive, send):
    if scope["type"] != "http":
        return
    request = {"folder": scope["query_string"].decode(), "n": scope["method"]}
    await receive()
    leaves = asyncio.ensure_future(receive())  # as middleware does; the worker then asks about it
    note(request, "begun")
    try:
        while not is_open(request):
            await asyncio.sleep(0.02)
    except asyncio.CancelledError:
        note(request, "cancelled")
        raise
    finally:
        leaves.cancel()
    await send({"type": "http.response.start", "status": 200})
    await send({"type": "http.response.body", "body": json.dumps(report(request)).encode()})


def wsgi(environ, start_response):
    request = {"folder": environ["QUERY_STRING"], "n": environ["REQUEST_METHOD"]}
    start_response("200 OK", [])
    note(request, "begun")
    if environ["PATH_INFO"] == "/endless":
        return endless(request)
    while not is_open(request):
        time.sleep(0.02)
    assert environ["wsgi.multithread"]
    return [json.dumps(report(request)).encode()]


def endless(request):
    try:
        while True:
            yield b"more\n"
            time.sleep(0.3)
    finally:
        note(request, "closed")
