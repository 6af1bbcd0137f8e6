"""Handshakes that fail, are slow or are too many, and a certificate that is renewed."""

import http.client
import socket
import ssl
from contextlib import ExitStack, closing, suppress

import pytest

from balancer.web import tls_acceptor
from balancer.web.connection_limits import LimitedProtocol
from tests.support.fixtures.secured_cluster import TOKEN, connect_with_tls, write_files
from tests.support.waiting import NEVER_S, PATIENCE_S, wait_until
from tests.support.web.dashboard import Dashboard


def connect(cluster, server="http"):
    return socket.create_connection(("127.0.0.1", cluster.ports[server]), PATIENCE_S)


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


def server_with(folder, **limits):
    files = write_files(folder)
    constants = {f"{tls_acceptor.__name__}.{name}": value for name, value in limits.items()}
    return Dashboard("nobody", constants=constants, tls=[files["tls_cert"], files["tls_key"]])


def test_a_slow_handshake_is_ended(tmp_path):
    with server_with(tmp_path, HANDSHAKE_TIMEOUT_S=0.1) as server:
        for beginning in (b"", b"\x16\x03"):
            with server.connect() as connection, suppress(ConnectionError):
                connection.send(beginning)
                assert connection.recv(1) == b""
        assert tls_acceptor.TOO_SLOW in server.next_message()["text"]


def test_many_slow_handshakes_keep_no_client_out(tmp_path):
    limits = {"HANDSHAKE_TIMEOUT_S": NEVER_S, "AGE_BEFORE_EVICTION_S": 0.2, "HANDSHAKES_MAX": 50}
    with server_with(tmp_path, **limits) as server, ExitStack() as stack:
        count = limits["HANDSHAKES_MAX"] + 20
        slow = [stack.enter_context(server.connect()) for _ in range(count)]
        for connection in slow[::2]:
            with suppress(ConnectionError):
                connection.send(b"\x16\x03")
        with connect_with_tls(tmp_path, server.port) as connection:
            connection.request("GET", "/healthz")
            assert connection.getresponse().read() == b"ok\n"
        assert tls_acceptor.TOO_MANY in server.next_message()["text"]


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
