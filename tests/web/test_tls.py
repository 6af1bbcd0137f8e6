"""Handshakes that fail, are slow or are too many, and a certificate that is renewed."""

import http.client
import socket
import ssl
from contextlib import ExitStack, closing, suppress

import pytest

from balancer.web import tls_acceptor
from balancer.web.connection_limits import LimitedProtocol
from tests.support.waiting import wait_until
from tests.web.conftest import TOKEN, write_files


def connect(cluster, server="http"):
    return socket.create_connection(("127.0.0.1", cluster.ports[server]), 30)


def test_a_request_without_tls_is_told_the_fix(cluster):
    with closing(http.client.HTTPConnection("127.0.0.1", cluster.ports["http"])) as connection:
        connection.request("POST", "/", "7", {"authorization": f"Bearer {TOKEN}"})
        assert b"write https://" in connection.getresponse().read()
    cluster.wait_for_log(tls_acceptor.NO_TLS)


def test_a_client_that_distrusts_the_certificate_is_logged(cluster):
    with connect(cluster) as connection, pytest.raises(ssl.SSLCertVerificationError):
        ssl.create_default_context().wrap_socket(connection, server_hostname="127.0.0.1")
    cluster.wait_for_log(tls_acceptor.FAILED)


def test_a_large_body_passes_in_both_directions(cluster):
    body = f'"{"a" * 3_000_000}"'
    assert len(cluster.ask("http", body=body, connection="close").text.strip()) == len(body)


def test_slow_handshakes_are_ended_and_keep_no_client_out(cluster):
    with ExitStack() as stack:
        count = tls_acceptor.HANDSHAKES_MAX + 20
        slow = [stack.enter_context(connect(cluster)) for _ in range(count)]
        for connection in slow[::2]:
            with suppress(ConnectionError):
                connection.send(b"\x16\x03")
        assert cluster.ask("http", body="7").status == 200
        cluster.wait_for_log(tls_acceptor.TOO_MANY)
        for connection in slow:
            with suppress(ConnectionError):
                assert connection.recv(1) == b""
    cluster.wait_for_log(tls_acceptor.TOO_SLOW)


def test_connections_that_never_finish_closing_keep_no_client_out(cluster):
    def is_served():
        with suppress(OSError):
            return cluster.ask("dashboard").status == 200

    with ExitStack() as stack:
        for _ in range(LimitedProtocol.connections_max + 20):
            with suppress(OSError):
                stack.enter_context(cluster.connect("dashboard")).request("GET", "/")
        wait_until(is_served)
    assert "Traceback" not in cluster.log()


def test_a_renewed_certificate_is_used_and_a_broken_one_is_not(cluster):
    (cluster.folder / "tls_key").write_text("half")
    assert cluster.ask("http").status == 200
    cluster.wait_for_log("the previous certificate stays in use")
    write_files(cluster.folder)
    assert cluster.ask("http").status == 200
