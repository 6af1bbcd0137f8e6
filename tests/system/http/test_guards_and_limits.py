"""Which requests are refused: those of other web pages, and those above a limit."""

import http.client
import json
import socket
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from balancer import Cluster
from balancer.system.process.descriptor_limit import raise_descriptor_limit
from tests.support.cluster import LONG_TIMEOUTS
from tests.support.http import HttpClient
from tests.support.ports import free_port
from tests.support.waiting import wait_until
from tests.support.web.gateway import API, Gateway, gateway

MIB = 1024 * 1024


@pytest.fixture(scope="module")
def api() -> Iterator[Gateway]:
    limits = ("--max-body", "1MiB", "--queue-limit-bytes", "1MiB")
    with gateway(API, "-w", "1", *limits, *LONG_TIMEOUTS, workers=1) as running:
        yield running


def response(connection: socket.socket) -> tuple[int, bytes]:
    """The status and the body."""
    answer = http.client.HTTPResponse(connection)
    answer.begin()
    return answer.status, answer.read()


def head(api: HttpClient, *lines: str) -> bytes:
    first = ("POST /echo HTTP/1.1", f"Host: {api.host}")
    return "\r\n".join([*first, *lines, "", ""]).encode()


# --- browsers -----------------------------------------------------------------------------------


@pytest.mark.parametrize("host", ["evil.example", "127.0.0.1", "127.0.0.1.nip.io"])
def test_an_unknown_host_name_gets_a_421(api: Gateway, host: str) -> None:
    for method in ("GET", "POST"):
        answer = api.request(method, "/echo", {"Host": host}, b"1")
        assert answer.status == 421
        assert f"the allowed hosts are: {api.host}" in answer.json["error"]


@pytest.mark.parametrize(
    "headers",
    [
        {"Origin": "http://evil.example"},
        {"Origin": "null"},
        {"Sec-Fetch-Site": "cross-site"},
        {"Sec-Fetch-Site": "same-site"},
    ],
)
def test_other_web_pages_are_refused(api: Gateway, headers: dict[str, str]) -> None:
    """A form or a script can send JSON as text/plain without asking the server first."""
    answer = api.request("POST", "/echo", {**headers, "Content-Type": "text/plain"}, b"1")
    assert (answer.status, answer.json["reason"]) == (403, "refused")
    preflight = api.request("OPTIONS", "/echo", headers)
    assert preflight.status == 405
    assert "access-control-allow-origin" not in preflight.headers


def test_pages_of_the_gateway_itself_may_ask(api: Gateway) -> None:
    headers = {"Origin": f"http://{api.host}", "Sec-Fetch-Site": "same-origin"}
    assert api.request("POST", "/echo", headers, b"1").status == 200


# --- limits -------------------------------------------------------------------------------------


def test_a_large_body_is_refused_before_it_is_sent(api: Gateway) -> None:
    with api.connect() as connection:
        connection.sendall(head(api, f"Content-Length: {MIB + 1}", "Expect: 100-continue"))
        status, data = response(connection)
    assert status == 413
    assert b"is above 1MiB: send less, or start the cluster with a higher --max-body" in data


def test_a_large_body_in_chunks_is_refused_in_the_middle(api: Gateway) -> None:
    with api.connect() as connection:
        connection.sendall(head(api, "Transfer-Encoding: chunked"))
        chunk = b"%x\r\n%s\r\n" % (MIB // 2, b" " * (MIB // 2))
        connection.sendall(chunk * 2 + b"1\r\n \r\n")
        assert response(connection)[0] == 413


def test_a_chunked_body_is_accepted(api: Gateway) -> None:
    with api.connect() as connection:
        connection.sendall(
            head(api, "Transfer-Encoding: chunked") + b"2\r\n[1\r\n1\r\n]\r\n0\r\n\r\n"
        )
        status, data = response(connection)
        assert (status, data) == (200, b"[1]\n")


def test_an_invalid_chunk_gets_a_400(api: Gateway) -> None:
    for first in (b"", b"1\r\n1\r\n"):
        with api.connect() as connection:
            connection.sendall(head(api, "Transfer-Encoding: chunked") + first + b"no chunk\r\n")
            assert response(connection)[0] == 400


def test_a_413_is_logged_with_its_fix(api: Gateway) -> None:
    assert api.post("/echo", bytes(MIB + 1)).status == 413
    assert "--max-body" in api.cluster.wait_for_log("a request got a 413")


def test_large_bodies_have_a_common_limit_from_when_they_arrive(api: Gateway) -> None:
    """Another large one is refused while they fill it, and accepted after that."""
    large = "x" * (MIB // 4)
    with api.connect() as connection:
        connection.sendall(head(api, f"Content-Length: {MIB}", "Expect: 100-continue"))
        assert connection.recv(100).startswith(b"HTTP/1.1 100")
        assert api.post("/echo", large).status == 200
        connection.sendall(bytes(MIB - 1))
        wait_until(lambda: not unread_bytes(api.port), what="the gateway has read it")
        answer = api.post("/echo", large)
        assert (answer.status, answer.json["reason"]) == (503, "queue_full")
        assert "raise --queue-limit-bytes" in answer.json["error"]
        assert answer.headers["retry-after"] == "1"
        assert api.post("/echo", "small").status == 200
    wait_until(lambda: api.post("/echo", large).status == 200, what="the room is free again")


def test_an_embedded_cluster_names_the_keyword_for_the_common_limit() -> None:
    client = HttpClient(free_port())
    limits = {"max_body": MIB, "queue_limit_bytes": MIB}
    with Cluster(API, workers=1, http=client.host, **limits), client.connect() as connection:
        connection.sendall(head(client, f"Content-Length: {MIB}") + bytes(MIB - 1))
        wait_until(lambda: not unread_bytes(client.port), what="the gateway has read it")
        assert "raise Cluster(queue_limit_bytes=...)" in client.post("/echo", "x" * (MIB // 4)).text


def unread_bytes(port: int) -> int:
    """What the kernel holds for the established connections from and to this port."""
    rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:]]
    ours = [row for row in rows if row[3] == "01" and f":{port:04X}" in row[1] + row[2]]
    return sum(int(size, 16) for row in ours for size in row[4].split(":"))


def held_request(api, folder):
    body = json.dumps(str(folder / "held")).encode()
    return head(api, f"Content-Length: {len(body)}").replace(b"/echo", b"/hold") + body


def test_a_client_that_hangs_up_ends_its_request(api, tmp_path):
    before = api.totals()["clients_gone"]
    with api.connect() as connection:
        connection.sendall(held_request(api, tmp_path))
        wait_until((tmp_path / "held").exists)
    wait_until(lambda: api.totals()["clients_gone"] == before + 1, what="the request is dropped")
    (tmp_path / "release").touch()
    assert api.post("/echo", 1).status == 200


def test_every_request_of_a_burst_gets_a_response(api):
    """A busy client opens all its connections before it writes to any."""
    count = min(3000, raise_descriptor_limit() // 4)
    with ExitStack() as stack:
        connections = [stack.enter_context(api.connect()) for _ in range(count)]
        for connection in connections:
            connection.sendall(head(api, "Content-Length: 1") + b"1")
        assert {response(connection)[0] for connection in connections} <= {200, 503}
