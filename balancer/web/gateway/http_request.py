"""Read an HTTP request for a function: its options from the headers, and its payload."""

import asyncio
import gzip
import io
import json
import zlib
from typing import Any, NoReturn

from starlette.requests import Request

from balancer.text.printable_text import quoted
from balancer.text.units import parse_duration_s
from balancer.web.gateway.http_response import Refusal
from balancer.web.gateway.request_body import BodyShare, read_body

BINARY = "application/octet-stream"
UNPACK_STEP_BYTES = 1 << 20
_CODING_HEADERS = (b"content-encoding", b"transfer-encoding")
_NO_COMPRESSION = ("", "identity", "chunked", "utf-8", "utf8")
"""The parser has already joined the chunks. Some clients name their character set as a coding."""


PRIORITIES = {"0": 0, "1": 1, "2": 2}
SWITCH = {"true": True, "1": True, "false": False, "0": False}
RawHeaders = dict[bytes, bytes]
"""By their names in lower case."""
HEADERS = {
    "X-Timeout": "Time for the whole request, like 5s or 500ms.",
    "X-Try-Timeout": "Time for each worker, after which the request moves to the next one.",
    "X-Priority": "0 is served first, then 1 (the default), then 2.",
    "X-Key": "Requests with the same key go to the same worker.",
    "X-Once": "true: run the request at most once.",
    "Idempotency-Key": "Run at most once; a second request with the same key gets a 409.",
    "X-Request-Id": "The response repeats it.",
}
"""The headers that a request may have, each with its meaning."""


def read_options(request: Request, *, default_timeout_s: float, max_s: float) -> dict[str, Any]:
    """Read the request's options from its headers, as arguments for ``Request.pack``. Raise Refusal
    if a header is invalid.

    Times above ``max_s`` are lowered to that, as the balancer would do.
    """
    # Looking up each header in Starlette's list would take several times as long.
    headers: RawHeaders = dict(reversed(request.scope["headers"]))  # the first of a name counts
    idempotency_key = _text(headers, "Idempotency-Key")
    is_once = _choice(headers, "X-Once", SWITCH)
    return {
        "timeout_s": _seconds(headers, "X-Timeout", max_s) or default_timeout_s,
        "try_timeout": _seconds(headers, "X-Try-Timeout", max_s),
        "priority": _choice(headers, "X-Priority", PRIORITIES),
        "key": _text(headers, "X-Key"),
        "once": bool(is_once) or idempotency_key is not None,
        "id": idempotency_key or _text(headers, "X-Request-Id"),
    }


def _text(headers: RawHeaders, name: str) -> str | None:
    """Return the value of a header, or None. Clients send UTF-8."""
    value = headers.get(name.lower().encode())
    if not value:
        return None
    try:
        return value.decode()
    except UnicodeDecodeError:
        raise Refusal(400, f"the header {name} is not valid UTF-8") from None


def _seconds(headers: RawHeaders, name: str, max_s: float) -> float | None:
    text = _text(headers, name)
    if text is None:
        return None
    try:
        seconds = parse_duration_s(text)
    except ValueError:
        seconds = 0.0
    if not seconds > 0:
        raise Refusal(400, f"{name}: {quoted(text)} is not a duration; write it like 5s or 500ms")
    return min(seconds, max_s)


def _choice(headers: RawHeaders, name: str, choices: dict[str, Any]) -> Any:
    text = _text(headers, name)
    if text is None:
        return None
    if text not in choices:
        fix = f"write {' or '.join(choices)}"
        raise Refusal(400, f"{name}: {quoted(text)} is not a choice; {fix}")
    return choices[text]


async def read_payload(request: Request, share: BodyShare) -> Any:
    """Read and decode the request's body. Raise Refusal if it is too large or invalid."""
    is_gzip = _is_gzip(request)
    body = await read_body(request, share)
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
        while chunk := await asyncio.to_thread(file.read, UNPACK_STEP_BYTES):
            share.grow_to(len(body) + len(chunk))
            body += chunk
    except (OSError, EOFError, zlib.error) as error:
        fix = "compress it with gzip, or send no Content-Encoding"
        raise Refusal(400, f"the body is not valid gzip ({error}): {fix}") from None
    return body


def _refuse_constant(name: str) -> NoReturn:
    raise ValueError(f"it has no {name}")


_DECODER = json.JSONDecoder(parse_constant=_refuse_constant)
"""``json.loads`` with an option would make a new one for each request."""
