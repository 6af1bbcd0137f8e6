"""Limits: big requests, slow ones, and very many of them."""

import contextlib
import socket
import time
from pathlib import Path

import pytest

from balancer.web.connection_limits import LimitedProtocol
from tests.support.fakes.fake_cluster import FakeCluster, event
from tests.support.fixtures.dashboard import TOKEN
from tests.support.waiting import wait_until
from tests.support.web.dashboard import READER_TIMEOUT, REQUEST_TIMEOUT, Dashboard


def status_line(connection: socket.socket) -> bytes:
    return connection.recv(1000).partition(b"\r\n")[0]


def is_closed(connection: socket.socket) -> bool:
    connection.setblocking(False)
    try:
        return connection.recv(1 << 16) == b""
    except BlockingIOError:
        return False
    except OSError:
        return True


def test_a_head_that_never_ends_is_refused_after_64_kib(dashboard):
    with dashboard.connect() as connection:
        connection.sendall(f"GET / HTTP/1.1\r\nX: {'x' * 66_000}".encode())
        assert status_line(connection)[9:12] == b"431"


SHORT_S = 0.2


@pytest.fixture(scope="module")
def impatient(cluster):
    with Dashboard(cluster.name, TOKEN, constants={REQUEST_TIMEOUT: SHORT_S}) as dashboard:
        yield dashboard


def trickle_until_closed(connection, beginning, byte=b"x"):
    def send(data):
        with contextlib.suppress(OSError):
            connection.sendall(data)

    send(beginning)
    wait_until(lambda: send(byte) or is_closed(connection), what="the end of the connection")


@pytest.mark.parametrize("part", ["nothing", "head", "body"])
def test_a_slow_request_is_cut_off(impatient, part):
    head = f"POST /admin/drain HTTP/1.1\r\nHost: {impatient.host}\r\nOrigin: {impatient.url[:-1]}"
    head += f"\r\nSec-Fetch-Site: same-origin\r\nAuthorization: Bearer {TOKEN}\r\n"
    head += "Content-Type: application/json\r\nContent-Length: 4000\r\n\r\n"
    sent = {"nothing": (b"", b""), "head": (b"GET /",), "body": (head.encode(),)}[part]
    began_at = time.monotonic()
    with impatient.connect() as connection:
        trickle_until_closed(connection, *sent)
    assert time.monotonic() - began_at >= SHORT_S


def test_a_slow_second_request_is_cut_off(impatient):
    def is_cut_off_after_an_answer():
        """False if the first request was too slow already."""
        with impatient.connect() as connection, contextlib.suppress(ConnectionError):
            connection.sendall(f"GET /healthz HTTP/1.1\r\nHost: {impatient.host}\r\n\r\n".encode())
            if status_line(connection).endswith(b"200 OK"):
                trickle_until_closed(connection, b"GET /")
                return True
        return False

    wait_until(is_cut_off_after_an_answer)


def test_many_slow_connections_keep_nobody_out(cluster, dashboard):
    def is_served():
        with contextlib.suppress(OSError):
            return dashboard.get("/status.json").status == 200

    limit = LimitedProtocol.connections_max
    with contextlib.ExitStack() as stack:
        slow = [stack.enter_context(dashboard.connect()) for _ in range(limit + 50)]
        for connection in slow:
            with contextlib.suppress(ConnectionError):
                connection.sendall(b"GET / HT")
        wait_until(is_served)
        wait_until(lambda: sum(not is_closed(connection) for connection in slow) <= limit)
        asked = len(cluster.asked_for("status"))
        wait_until(lambda: len(cluster.asked_for("status")) > asked, what="the next poll")


def has_open(pid, client):
    """Whether the process holds the other end of this connection. A client that reads nothing
    cannot see that."""
    try:
        ports = [f"{address[1]:04X}" for address in (client.getpeername(), client.getsockname())]
    except OSError:  # it was reset
        return False
    rows = (line.split() for line in Path(f"/proc/{pid}/net/tcp").read_text().splitlines())
    return any([row[1][-4:], row[2][-4:]] == ports and row[9] != "0" for row in rows)


def test_a_client_that_does_not_read_the_stream_is_disconnected():
    """And while it is not, nobody else waits for it."""
    with (
        FakeCluster() as cluster,
        Dashboard(cluster.name, constants={READER_TIMEOUT: SHORT_S}) as dashboard,
        dashboard.connect() as reader,
    ):
        reader.sendall(f"GET /stream HTTP/1.1\r\nHost: {dashboard.host}\r\n\r\n".encode())
        reader.recv(100)
        assert has_open(dashboard.process.pid, reader)

        def is_dropped_after_more_events():
            cluster.emit(*(event("x" * 10_000) for _ in range(10)))
            assert dashboard.get("/healthz").status == 200
            return not has_open(dashboard.process.pid, reader)

        wait_until(is_dropped_after_more_events)
