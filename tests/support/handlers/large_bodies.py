"""An application for large bodies, in WSGI and in ASGI.

``/whole/N`` and ``/parts/N`` answer with N bytes. ``/lingering/N`` is ``/whole/N`` with a slow end.
Any other path answers with the size and the checksum of the request's body.
``/held?FILE`` first reads some of it; the first worker to do so then writes its pid to FILE and
waits until that is removed.
"""

import os
import time
import zlib
from functools import cache
from pathlib import Path
from random import Random

BLOCK = Random(0).randbytes(1_000_003)


def blocks(size_bytes):
    """Yield bytes in which a misplaced piece changes the checksum."""
    for start in range(0, size_bytes, len(BLOCK)):
        yield BLOCK[: size_bytes - start]


@cache
def content(size_bytes):
    return b"".join(blocks(size_bytes))


class Summary:
    """The size and the checksum of a body."""

    def __init__(self, parts=()):
        self._size_bytes = self._checksum = 0
        for part in parts:
            self.add(part)

    def add(self, part):
        self._size_bytes += len(part)
        self._checksum = zlib.crc32(part, self._checksum)

    def __bytes__(self):
        return b"%d %d" % (self._size_bytes, self._checksum)


def _hold_if_first(file):
    if not file.with_suffix(".taken").exists():
        file.with_suffix(".taken").touch()
        file.write_text(str(os.getpid()))
        while file.exists():
            time.sleep(0.01)


def _lingering(size_bytes):
    yield content(size_bytes)
    time.sleep(0.1)


def _download(path):
    """Return the length and the parts of the response for this path, or None."""
    kind, _, size = path[1:].partition("/")
    if kind == "lingering":
        return size, _lingering(int(size))
    if kind in ("whole", "parts"):
        return size, [content(int(size))] if kind == "whole" else blocks(int(size))
    return None


def wsgi(environ, start_response):
    summary = Summary([environ["wsgi.input"].read(100_000)])
    if environ["PATH_INFO"] == "/held":
        _hold_if_first(Path(environ["QUERY_STRING"]))
    while part := environ["wsgi.input"].read(65536):
        summary.add(part)
    length, parts = _download(environ["PATH_INFO"]) or (len(bytes(summary)), [bytes(summary)])
    start_response("200 OK", [("Content-Length", str(length))])
    return parts


async def asgi(scope, receive, send):
    if scope["type"] != "http":
        return
    message = await receive()
    summary = Summary([message["body"]])
    if scope["path"] == "/held":
        _hold_if_first(Path(scope["query_string"].decode()))
    while message["more_body"]:
        message = await receive()
        summary.add(message["body"])
    length, parts = _download(scope["path"]) or (len(bytes(summary)), [bytes(summary)])
    headers = [(b"content-length", str(length).encode())]
    await send({"type": "http.response.start", "status": 200, "headers": headers})
    left_bytes = int(length)
    for part in parts:
        left_bytes -= len(part)
        has_more = left_bytes > 0 or scope["path"].startswith("/lingering")
        await send({"type": "http.response.body", "body": part, "more_body": has_more})
    if has_more:
        await send({"type": "http.response.body"})
