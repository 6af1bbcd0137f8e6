"""The same application as WSGI and as ASGI, without a framework. It does what the path says.

The query is the path of a file, to which it adds a line for each step.
"""

import asyncio
import json
import os
import signal
import time
from itertools import count
from pathlib import Path
from wsgiref.validate import validator

from balancer import current

TEXT = [("Content-Type", "text/plain")]
BLOCK = b"x" * 100_000
NOTED_BLOCKS_MAX = 1000


def note(file, line):
    """Add a line to the file, and return how often it has that line now."""
    with open(file, "a") as stream:
        stream.write(f"{line}\n")
    return Path(file).read_text().splitlines().count(line)


def wait_for(file):
    while not os.path.exists(file):
        time.sleep(0.01)


def endless(file):
    try:
        for number in count():
            if number < NOTED_BLOCKS_MAX:
                note(file, "block")
            yield BLOCK
    finally:
        note(file, "closed")


def breaks(file):
    yield b"begun"
    wait_for(file)
    os.kill(os.getpid(), signal.SIGKILL)


def act(path, file, request):
    """Return the status, the headers and the blocks of the body."""
    match path.split("/")[1:]:
        case ["dies-once"] | ["dies"]:
            if note(file, "run") == 1 or path == "/dies":
                os.kill(os.getpid(), signal.SIGKILL)
        case ["hangs-once"]:
            if note(file, "run") == 1:
                time.sleep(600)
        case ["waits"]:
            note(f"{file}.log", "run")
            wait_for(file)
        case ["status", status]:
            note(file, "run")
            return int(status), [] if status in ("204", "304") else TEXT, []
        case ["raises"]:
            raise KeyError("a secret")
        case ["large", size]:
            return 200, [*TEXT, ("Content-Length", size)], [b"x" * int(size)]
        case ["endless"]:
            return 200, TEXT, endless(file)
        case ["breaks"]:
            return 200, TEXT, breaks(file)
        case ["healthz"]:
            return 202, TEXT, [b"its own"]
        case ["readyz"]:
            return 404, TEXT, []
    return 200, TEXT, [json.dumps({**request, "pid": os.getpid(), "id": current().id}).encode()]


@validator
def wsgi(environ, start_response):
    body = environ["wsgi.input"].read(int(environ.get("CONTENT_LENGTH") or 0))
    seen = {"client": environ["REMOTE_ADDR"], "scheme": environ["wsgi.url_scheme"]}
    status, headers, blocks = act(
        environ["PATH_INFO"], environ["QUERY_STRING"], {**seen, "size": len(body)}
    )
    start_response(f"{status} Any", headers)
    return blocks


async def asgi(scope, receive, send):
    assert scope["type"] == "http"
    body = (await receive())["body"]
    seen = {"client": scope["client"][0], "scheme": scope["scheme"], "size": len(body)}
    status, headers, blocks = act(scope["path"], scope["query_string"].decode(), seen)
    encoded = [(name.encode(), value.encode()) for name, value in headers]
    await send({"type": "http.response.start", "status": status, "headers": encoded})
    if isinstance(blocks, list):
        await send({"type": "http.response.body", "body": b"".join(blocks)})
        return
    try:
        for block in blocks:
            await send({"type": "http.response.body", "body": block, "more_body": True})
            await asyncio.sleep(0)
    finally:
        blocks.close()
