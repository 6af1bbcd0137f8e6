"""Read the body of a request, within limits that hold before it is in memory."""

import asyncio
import gzip
import io
import json
import zlib
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any, NoReturn

from starlette.requests import ClientDisconnect, Request

from balancer.text.printable_text import quoted
from balancer.text.units import format_size_bytes
from balancer.web.gateway.json_responses import Refusal

BINARY = "application/octet-stream"
UNPACK_STEP_BYTES = 1 << 20
_CODING_HEADERS = (b"content-encoding", b"transfer-encoding")
_NO_COMPRESSION = ("", "identity", "chunked", "utf-8", "utf8")
"""The parser has already joined the chunks. Some clients name their character set as a coding."""


class BodyMemory:
    """The memory for the bodies of all open requests."""

    def __init__(self) -> None:
        self.used_bytes = 0

    @contextmanager
    def share(self, *, body_max: int, total_max: int) -> Iterator["BodyShare"]:
        """Yield the share of one request. It is given back at the end of the block."""
        share = BodyShare(self, body_max, total_max)
        try:
            yield share
        finally:
            self.used_bytes -= share.size_bytes


class BodyShare:
    """The memory for the body of one request."""

    def __init__(self, memory: BodyMemory, body_max: int, total_max: int) -> None:
        self.size_bytes = 0
        self._memory = memory
        self._body_max = body_max
        self._total_max = total_max

    def grow_to(self, size_bytes: int) -> None:
        """Reserve at least so many bytes. Raise Refusal if that is above a limit."""
        if size_bytes > self._body_max:
            limit = format_size_bytes(self._body_max)
            error = f"the body is above {limit}: send less, or start the cluster with --max-body"
            raise Refusal(413, error, "too_large")
        more_bytes = max(0, size_bytes - self.size_bytes)
        others_bytes = self._memory.used_bytes - self.size_bytes
        if others_bytes and self._memory.used_bytes + more_bytes > self._total_max:
            limit = format_size_bytes(self._total_max)
            error = f"open requests fill {limit}: try again, or raise --queue-limit-bytes"
            raise Refusal(503, error, "queue_full", headers={"Retry-After": "1"})
        self._memory.used_bytes += more_bytes
        self.size_bytes += more_bytes


async def read_payload(request: Request, share: BodyShare) -> Any:
    """Return the value that the body holds. Raise Refusal if it is too large or unreadable."""
    is_gzip = _is_gzip(request)
    share.grow_to(int(request.headers.get("content-length", 0)))
    body = bytearray()
    has_more = True
    while has_more:
        message = await request.receive()
        if message["type"] == "http.disconnect":
            raise ClientDisconnect
        share.grow_to(len(body) + len(message["body"]))  # one in chunks has no Content-Length
        body += message["body"]
        has_more = message["more_body"]
    if is_gzip:
        body = await _unpacked(body, share)
    content_type = request.headers.get("content-type", "").partition(";")[0].strip().lower()
    if content_type == BINARY:
        return bytes(body)
    if not body:
        raise Refusal(400, "the body is empty: send a JSON value, for example null")
    try:
        return _DECODER.decode(body.decode(json.detect_encoding(body), "surrogatepass"))
    except RecursionError:
        raise Refusal(400, "the body is nested too deeply") from None
    except ValueError as error:
        raise Refusal(400, f"the body is not valid JSON: {error}") from None


def _is_gzip(request: Request) -> bool:
    """Return True if the body is compressed with gzip. Raise Refusal for any other coding."""
    codings = [
        coding
        for name, value in request.scope["headers"]
        if name in _CODING_HEADERS
        for word in value.decode("latin-1").split(",")
        if (coding := word.strip().lower()) not in _NO_COMPRESSION
    ]
    if codings and codings not in (["gzip"], ["x-gzip"]):
        error = f"the body is encoded as {quoted(', '.join(codings))}: send it plain, or as gzip"
        raise Refusal(415, error, headers={"Accept-Encoding": "gzip"})
    return bool(codings)


async def _unpacked(packed: bytearray, share: BodyShare) -> bytearray:
    """Unpack gzip in steps, so that the limits hold, and in a thread, so that others are served."""
    body, file = bytearray(), gzip.GzipFile(fileobj=io.BytesIO(packed))
    try:
        while piece := await asyncio.to_thread(file.read, UNPACK_STEP_BYTES):
            share.grow_to(len(body) + len(piece))
            body += piece
    except (OSError, EOFError, zlib.error) as error:
        fix = "compress it with gzip, or send no Content-Encoding"
        raise Refusal(400, f"the body is not valid gzip ({error}): {fix}") from None
    return body


def _refuse_constant(name: str) -> NoReturn:
    raise ValueError(f"it has no {name}")


_DECODER = json.JSONDecoder(parse_constant=_refuse_constant)
"""``json.loads`` with an option would make a new one for each request."""
