"""The dashboard as a process: what its launcher tells it and hears, and that it dies with it."""

import http.client
import json
import signal
import socket
import subprocess
import sys
import time
from pathlib import Path

import pytest

from balancer.web.address import Address, CannotBind, listen, parse_address
from tests.dashboard.running import Dashboard
from tests.support.processes import PROJECT, is_alive
from tests.support.waiting import wait_until

LAUNCHER = """
import json, os, socket, subprocess, sys, time
ours, theirs = socket.socketpair()
fd = str(theirs.fileno())
child = subprocess.Popen(
    [sys.executable, "-P", "-m", "balancer.dashboard", "--launcher-fd", fd,
     "--launcher-pid", str(os.getpid())], pass_fds=[theirs.fileno()], start_new_session=True)
theirs.close()
listener = socket.create_server(("127.0.0.1", 0))
socket.send_fds(ours, [b"\\n"], [listener.fileno()])
ours.sendall(json.dumps({"op": "configure", "name": "nobody", "token": None,
                         "hosts": []}).encode() + b"\\n")
print(child.pid, ours.recv(1000).decode().strip(), flush=True)
time.sleep(1000)
"""


def test_connections_wait_until_it_serves() -> None:
    dashboard = Dashboard("nobody")
    with dashboard:
        assert dashboard.told == {"op": "serving"}
        assert dashboard.get("/healthz").text == "ok\n"


def test_it_speaks_ipv6() -> None:
    if not socket.has_ipv6:
        pytest.skip("no IPv6 here")
    with Dashboard("nobody", address="[::1]:0") as dashboard:
        connection = http.client.HTTPConnection("::1", dashboard.port, timeout=10)
        connection.request("GET", "/healthz", headers={"Host": dashboard.host})
        assert dashboard.host.startswith("[::1]:")
        assert connection.getresponse().read() == b"ok\n"
        connection.close()


def test_a_taken_address_names_the_fix() -> None:
    with socket.create_server(("127.0.0.1", 0)) as first:
        address = Address(*first.getsockname())
        with pytest.raises(CannotBind, match=r"another process uses this port; .* with --http"):
            listen(address, "--http")


def test_what_is_not_installed_is_told(tmp_path: Path) -> None:
    missing = "raise ModuleNotFoundError(\"No module named 'uvicorn'\", name='uvicorn')"
    (tmp_path / "uvicorn.py").write_text(missing)
    dashboard = Dashboard("nobody")
    dashboard.start(str(tmp_path))
    assert dashboard.told["op"] == "cannot_serve"
    assert f"needs uvicorn: {sys.executable} -m pip install uvicorn" in dashboard.told["error"]
    assert dashboard.process.wait(5) == 3
    dashboard.close()


@pytest.mark.parametrize(
    "address", ["0.0.0.0:8080", "[::]:8080", "192.168.1.4:8080", "example.org:8080", "10.0.0.1:80"]
)
def test_only_loopback(address: str) -> None:
    with pytest.raises(
        CannotBind, match=r"loopback only: .* add --tls-cert, --tls-key and --token"
    ):
        parse_address(address)


@pytest.mark.parametrize(
    "address", ["", "8080", "localhost", "127.0.0.1:", "127.0.0.1:99999", "::1:8"]
)
def test_what_is_no_address(address: str) -> None:
    with pytest.raises(CannotBind, match=r"write 127\.0\.0\.1:8080"):
        parse_address(address)


@pytest.mark.parametrize(
    ("address", "host"),
    [("127.0.0.1:8080", "127.0.0.1"), ("localhost:8080", "127.0.0.1"), ("[::1]:8080", "::1")],
)
def test_what_is_one(address: str, host: str) -> None:
    assert parse_address(address) == (host, 8080)


def test_it_dies_with_the_socket_of_its_launcher() -> None:
    with Dashboard("nobody") as dashboard:
        dashboard.connection.close()
        wait_until(lambda: dashboard.process.poll() is not None, 5, "the end of the dashboard")


def test_it_dies_with_its_launcher() -> None:
    launcher = subprocess.Popen(
        [sys.executable, "-c", LAUNCHER], stdout=subprocess.PIPE, text=True, cwd=PROJECT
    )
    assert launcher.stdout is not None
    pid, told = launcher.stdout.readline().split(" ", 1)
    assert json.loads(told)["op"] == "serving"
    launcher.kill()
    launcher.wait(5)
    wait_until(lambda: not is_alive(int(pid)), 5, "the end of the dashboard")
    launcher.stdout.close()


def test_ctrl_c_is_the_launchers_and_a_sigterm_ends_it_at_once() -> None:
    with Dashboard("nobody") as dashboard:
        reader = dashboard.connect()
        reader.sendall(f"GET /stream HTTP/1.1\r\nHost: {dashboard.host}\r\n\r\n".encode())
        assert reader.recv(15) == b"HTTP/1.1 200 OK"
        dashboard.process.send_signal(signal.SIGINT)
        time.sleep(0.3)
        assert dashboard.get("/healthz").status == 200
        dashboard.process.send_signal(signal.SIGTERM)
        assert dashboard.process.wait(2) == -signal.SIGTERM
        reader.close()
