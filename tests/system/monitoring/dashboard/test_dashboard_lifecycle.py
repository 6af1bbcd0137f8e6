"""The dashboard as a process: what its launcher tells it and hears, and that it dies with it."""

import http.client
import signal
import socket
import sys
from pathlib import Path

import pytest

from tests.support.waiting import PATIENCE_S, wait_until
from tests.support.web.dashboard import Dashboard


def test_the_dashboard_serves_on_an_ipv6_address() -> None:
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        pytest.skip("no IPv6 here")
    with Dashboard("nobody", address="[::1]:0") as dashboard:
        connection = http.client.HTTPConnection("::1", dashboard.port, timeout=PATIENCE_S)
        connection.request("GET", "/healthz", headers={"Host": dashboard.host})
        assert dashboard.host.startswith("[::1]:")
        assert connection.getresponse().read() == b"ok\n"
        connection.close()


def test_a_missing_package_is_reported_with_its_install_command(tmp_path: Path) -> None:
    missing = "raise ModuleNotFoundError(\"No module named 'httptools'\", name='httptools')"
    (tmp_path / "httptools.py").write_text(missing)
    dashboard = Dashboard("nobody", constants=None)
    dashboard.start(str(tmp_path))
    told = dashboard.next_message()
    assert told["op"] == "cannot_serve"
    install = f"{sys.executable} -m pip install 'httptools>="
    assert f"needs the extra 'web': {install}" in told["error"]
    assert dashboard.process.wait(PATIENCE_S) == 3
    dashboard.close()


def test_the_dashboard_ends_when_the_socket_of_its_launcher_closes() -> None:
    with Dashboard("nobody") as dashboard:
        dashboard.connection.close()
        wait_until(lambda: dashboard.process.poll() is not None, what="the end of the dashboard")


def test_the_dashboard_ignores_sigint_and_ends_at_once_on_sigterm() -> None:
    with Dashboard("nobody") as dashboard:
        reader = dashboard.connect()
        reader.sendall(f"GET /stream HTTP/1.1\r\nHost: {dashboard.host}\r\n\r\n".encode())
        assert reader.recv(15) == b"HTTP/1.1 200 OK"
        dashboard.process.send_signal(signal.SIGINT)
        assert dashboard.get("/healthz").text == "ok\n"
        dashboard.process.send_signal(signal.SIGTERM)
        assert dashboard.process.wait(PATIENCE_S) == -signal.SIGTERM
        reader.close()
