"""Applications whose downloads go on until a gate opens. The query names the test's folder."""

import asyncio
import os
import time

from balancer import replace_worker
from tests.system.concurrency.lane_jobs import is_open, note

LENGTH = 24 * 1024 * 1024
"""More than one reply can carry, and than the buffers on the way to a client can hold."""
PAUSE_S = 0.05
LAST_PART = b"x" * (LENGTH - 64 * 1024)
"""Made at the import. On a busy machine, filling this much memory within a request could block the
worker's event loop for longer than the tests' short limits allow."""


def headers_of(path):
    has_length = path in ("/download", "/late", "/stalled", "/large")
    return [("content-length", str(LENGTH))] if has_length else []


def parts_of(path, folder):
    """Yield the parts of a body, and None for each pause."""
    request = {"folder": folder, "n": path}
    note(request, "begun")
    if path == "/replace":
        replace_worker("it is spoilt")
    if path in ("/pid", "/replace"):
        yield str(os.getpid()).encode()
        return
    while path == "/hang" or (path == "/late" and not is_open(request)):
        yield None
    sent = 0
    while path != "/large" and not is_open(request):
        if path != "/stalled" or not sent:
            yield b"x"
            sent += 1
        yield None
    yield b"x" * (LENGTH - len(LAST_PART) - sent)
    yield LAST_PART


def wsgi(environ, start_response):
    start_response("200 OK", headers_of(environ["PATH_INFO"]))
    for part in parts_of(environ["PATH_INFO"], environ["QUERY_STRING"]):
        if part is None:
            time.sleep(PAUSE_S)
        if part or environ["PATH_INFO"] == "/stalled":
            yield part or b""


async def asgi(scope, receive, send):
    if scope["type"] != "http":
        return
    headers = [(name.encode(), value.encode()) for name, value in headers_of(scope["path"])]
    await send({"type": "http.response.start", "status": 200, "headers": headers})
    if scope["path"] == "/hang":
        await asyncio.to_thread(time.sleep, 3600)
    for part in parts_of(scope["path"], scope["query_string"].decode()):
        if part is None:
            await asyncio.sleep(PAUSE_S)
        else:
            await send({"type": "http.response.body", "body": part, "more_body": True})
    await send({"type": "http.response.body"})
