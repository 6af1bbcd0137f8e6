"""A body reaches the handler as it was sent, however it is split, framed or compressed."""

import asyncio
import gzip
import socket
import zlib
from collections.abc import Sequence
from types import SimpleNamespace
from typing import Any

import pytest

from balancer.protocol.bodies.http_call import BINARY, HttpCall
from balancer.protocol.bodies.parts import BadBody
from balancer.system.text.advice import as_flag
from balancer.web.connection_limits import LimitedProtocol
from balancer.web.gateway.http_request import read_body
from balancer.web.gateway.http_response import Refusal
from balancer.web.gateway.request_body import BodyMemory
from balancer.web.http_exchange import HttpExchange, Response, ServerState
from tests.support.waiting import PATIENCE_S

BODY_MAX = 3 << 20
LIKE_A_HEAD = b"\r\nupgrade: x\r\nConnection: upgrade\r\n\r\nUpgrade: y"
BYTES = f"Content-Type: {BINARY}"
OFFER = ("Connection: Upgrade", "Upgrade: h2c")
LAST = b"POST / HTTP/1.1\r\nConnection: close\r\nContent-Length: 1\r\n\r\n7"


def post(body: bytes, *headers: str, version: str = "1.1") -> bytes:
    lines = [f"POST / HTTP/{version}", f"Content-Length: {len(body)}", *headers, "", ""]
    return "\r\n".join(lines).encode() + body


def chunked(body: bytes, *headers: str, codings: str = "chunked", trailer: bytes = b"") -> bytes:
    head = "\r\n".join(["POST / HTTP/1.1", f"Transfer-Encoding: {codings}", *headers, "", ""])
    return b"%b%x\r\n%b\r\n0\r\n%b\r\n" % (head.encode(), len(body), body, trailer)


async def payloads_of(reads: Sequence[bytes]) -> list[Any]:
    """Give a connection exactly these reads. Return the payload or the refusal of each request."""
    found: list[Any] = []
    memory = BodyMemory(
        SimpleNamespace(max_body_bytes=BODY_MAX, queue_limit_bytes=BODY_MAX, where_to_set=as_flag)
    )

    async def application(exchange: HttpExchange) -> Response:
        try:
            body = await read_body(exchange, memory)
            content_type = exchange.headers.get(b"content-type", b"")
            found.append(HttpCall(content_type, b"", memoryview(body)).content())
        except (Refusal, BadBody) as refusal:
            found.append(refusal)
        finally:
            memory.release(exchange)
        return Response(200, b"", {})

    class Patient(LimitedProtocol):
        request_timeout_s = PATIENCE_S

    state = ServerState(application, date_line=b"date: now\r\n")
    ours, theirs = socket.socketpair()
    _, protocol = await asyncio.get_running_loop().connect_accepted_socket(
        lambda: Patient(state), theirs
    )
    reader, writer = await asyncio.open_unix_connection(sock=ours)
    for data in filter(None, reads):
        protocol.data_received(data)
        await asyncio.sleep(0)
    await asyncio.wait_for(reader.read(), PATIENCE_S)
    writer.close()
    await writer.wait_closed()
    assert memory.used_bytes == 0
    return found


def payload_of(request: bytes) -> Any:
    payload, last = asyncio.run(payloads_of([request, LAST]))
    assert last == 7
    return payload


@pytest.mark.parametrize(
    ("sent", "payloads"),
    [
        (post(LIKE_A_HEAD, BYTES) + LAST, [LIKE_A_HEAD, 7]),
        (post(LIKE_A_HEAD, BYTES, *OFFER) + LAST, [LIKE_A_HEAD, 7]),
        (post(b"1") + chunked(LIKE_A_HEAD, *OFFER, BYTES) + LAST, [1, LIKE_A_HEAD, 7]),
        (post(b"", BYTES, *OFFER) + post(b"[2]", *OFFER) + LAST, [b"", [2], 7]),
        (post(b"3", "Connection: close, upgrade", "Upgrade: websocket"), [3]),
        (post(b"4", *OFFER, version="1.0"), [4]),
        (chunked(b"5", trailer=f"{BYTES}\r\nContent-Encoding: br\r\n".encode()) + LAST, [5, 7]),
    ],
    ids=["plain", "offer", "second", "two offers", "close", "1.0", "trailer"],
)
def test_every_split_gives_the_same_payloads(sent: bytes, payloads: list[Any]) -> None:
    async def check() -> None:
        for at in range(len(sent)):
            assert await payloads_of([sent[:at], sent[at:]]) == payloads, at
        assert await payloads_of([bytes([byte]) for byte in sent]) == payloads

    asyncio.run(check())


def test_a_request_for_a_tunnel_reaches_the_application_once() -> None:
    request = b"CONNECT / HTTP/1.1\r\nConnection: close\r\nUpgrade: x\r\n\r\n"
    (refusal,) = asyncio.run(payloads_of([request]))
    assert "empty" in str(refusal)


PACKED = gzip.compress(b'{"a": 1}', mtime=0)


@pytest.mark.parametrize(
    "sent",
    [
        post(PACKED, "Content-Encoding: gzip"),
        post(PACKED, "content-encoding: identity, X-GZIP"),
        post(gzip.compress(b'{"a"') + gzip.compress(b": 1}"), "Content-Encoding: gzip"),
        chunked(PACKED, "Content-Encoding: gzip"),
        chunked(PACKED, codings="gzip, chunked"),
        post(b'{"a": 1}', "Content-Encoding: identity"),
        post(b'{"a": 1}', "Content-Encoding: UTF-8"),
    ],
    ids=["gzip", "list", "members", "chunks", "transfer", "identity", "charset"],
)
def test_gzip_is_unpacked(sent: bytes) -> None:
    assert payload_of(sent) == {"a": 1}


def test_max_body_applies_to_the_unpacked_size() -> None:
    fits, above = (gzip.compress(bytes(size)) for size in (BODY_MAX, BODY_MAX + 1))
    assert payload_of(post(fits, BYTES, "Content-Encoding: gzip")) == bytes(BODY_MAX)
    assert payload_of(post(above, BYTES, "Content-Encoding: gzip")).status == 413


@pytest.mark.parametrize(
    "body",
    [b"plain", PACKED[:-1], PACKED + b"more", PACKED[:10] + b"\xff" * 20, zlib.compress(b"1")],
)
def test_damaged_gzip_is_refused(body: bytes) -> None:
    refusal = payload_of(post(body, BYTES, "Content-Encoding: gzip"))
    assert (refusal.status, "not valid gzip" in str(refusal)) == (400, True)


@pytest.mark.parametrize(
    "sent",
    [
        post(b"1", "Content-Encoding: br"),
        post(b"1", "Content-Encoding: gzip, gzip"),
        post(b"1", "Content-Encoding: gzip", "Content-Encoding: zstd"),
        post(b"1", f"Content-Encoding: {'z' * 5000}"),
        chunked(b"1", codings="deflate, chunked"),
    ],
    ids=["br", "twice", "two headers", "long", "transfer"],
)
def test_another_encoding_is_refused(sent: bytes) -> None:
    refusal = payload_of(sent)
    assert (refusal.status, refusal.headers) == (415, {b"accept-encoding": b"gzip"})
    assert len(str(refusal)) < 200
