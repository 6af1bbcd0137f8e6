"""Several requests on one HTTP connection, and what is no request."""

import http.client
import json
import socket
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.support.cluster import LONG_TIMEOUTS
from tests.support.waiting import wait_until
from tests.support.web.gateway import Gateway, gateway


@pytest.fixture(scope="module")
def api() -> Iterator[Gateway]:
    with gateway(
        "tests.support.handlers.http_handlers:Streams", "-w", "1", *LONG_TIMEOUTS, workers=1
    ) as running:
        yield running


def request(api: Gateway, path: str, value: object, *headers: str) -> bytes:
    body = json.dumps(value)
    lines = (f"POST {path} HTTP/1.1", f"Host: {api.host}", f"Content-Length: {len(body)}")
    return "\r\n".join([*lines, *headers, "", body]).encode()


def answer(connection: socket.socket) -> tuple[int, bytes]:
    """The status and the body. It may read more from the socket."""
    response = http.client.HTTPResponse(connection)
    response.begin()
    return response.status, response.read()


def test_requests_that_come_at_once_are_answered_in_order(api: Gateway) -> None:
    with api.connect() as connection:
        requests = b"".join(request(api, "/whole", number) for number in range(20))
        connection.sendall(requests + request(api, "/whole", "last", "Connection: close"))
        received = b"".join(iter(lambda: connection.recv(1 << 16), b""))
    answers = [part.partition(b"\r\n\r\n")[2] for part in received.split(b"HTTP/1.1 200 OK")[1:]]
    assert answers == [b"%d\n" % number for number in range(20)] + [b'"last"\n']


def test_a_client_that_leaves_ends_its_stream_and_the_request_behind_it(
    api: Gateway, tmp_path: Path
) -> None:
    files = [tmp_path / "first", tmp_path / "second"]
    accept = "Accept: application/x-ndjson"
    with api.connect() as connection:
        connection.sendall(b"".join(request(api, "/large", str(file), accept) for file in files))
        connection.recv(1)
    wait_until(lambda: files[0].read_text().endswith("closed\n"), what="the end of the stream")
    assert api.post("/whole", 1).status == 200
    assert not files[1].exists()


def test_an_offer_of_http_2_is_ignored(api: Gateway) -> None:
    """Java's client makes it with its first request."""
    offer = ("Connection: Upgrade, HTTP2-Settings", "Upgrade: h2c", "HTTP2-Settings: AAEAAEAA")
    with api.connect() as connection:
        connection.sendall(request(api, "/whole", 1, *offer))
        assert answer(connection) == (200, b"1\n")
        connection.sendall(request(api, "/whole", 2))
        assert answer(connection) == (200, b"2\n")


def test_a_later_head_has_a_limit_too(api: Gateway) -> None:
    with api.connect() as connection:
        for number in range(3):  # together above the limit
            connection.sendall(request(api, "/whole", number, f"X: {'x' * 30_000}"))
            assert answer(connection) == (200, b"%d\n" % number)
        connection.sendall(b"POST / HTTP/1.1\r\nX: " + b"x" * 66_000)
        assert answer(connection)[0] == 431
