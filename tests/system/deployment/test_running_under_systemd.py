"""What systemd learns of a start and a reload, the socket that it passes, and its journal."""

import os
import select
import socket
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing, contextmanager
from http.client import HTTPConnection
from urllib.request import urlopen

import pytest

from balancer import Client
from balancer.protocol.net.keys.key_file import create_key_file
from tests.support.cluster import LONG_TIMEOUTS, run_cluster_command
from tests.support.cluster_logs import log_file
from tests.support.clusters.systemd_units import (
    reload,
    settings_of,
    started,
    supervised,
    unit_in,
    unread_messages,
)
from tests.support.ports import free_address, free_port
from tests.support.processes import running
from tests.support.waiting import PATIENCE_S, wait_until

JOBS = """import os, time
class Model:
    def setup(self):
        open("began", "w").close()
        while os.path.exists("hold"):
            time.sleep(0.01)
        assert not os.path.exists("broken"), "no model"
    def __call__(self, request):
        while os.path.exists("hold"):
            open("held", "w").close()
            time.sleep(0.01)
        print("<4>it is warm")
        print("it is plain")
        return 1 / request
"""
AS_SOCKET_UNIT = """import os, sys
os.dup2(int(sys.argv[1]), 3)
os.environ.update(LISTEN_PID=str(os.getpid()), LISTEN_FDS="1")
os.execv(sys.argv[2], sys.argv[2:])
"""
KINDS = pytest.mark.parametrize("options", ["", "--key cluster.key", "--log-format json"])


@pytest.fixture
def project(tmp_path):
    (tmp_path / "jobs.py").write_text(JOBS)
    create_key_file(tmp_path / "cluster.key")
    return tmp_path


def worker_unit(project, options):
    arguments = ("worker", "jobs:Model", "--bind", free_address(), *options.split())
    return settings_of(unit_in(project, *arguments))


def cluster_options(address=None):
    return ["jobs:Model", "-w1", f"--name=truth-{os.getpid()}", "--bind", address or free_address()]


@KINDS
def test_a_worker_is_started_when_its_setup_has_returned(project, options):
    (project / "hold").touch()
    unit = worker_unit(project, options)
    assert unit["Type"] == "notify"
    with supervised(unit) as (service, manager):
        wait_until((project / "began").exists)
        assert unread_messages(manager) == []
        (project / "hold").unlink()
        assert manager.recv(100) == b"READY=1"
        service.terminate()
        assert service.wait(PATIENCE_S) == 0
        assert unread_messages(manager) == [b"STOPPING=1"] * ("--key" in options)


@KINDS
def test_a_worker_whose_setup_fails_is_never_ready(project, options):
    (project / "broken").touch()
    with supervised(worker_unit(project, options)) as (service, manager):
        assert service.wait(PATIENCE_S) == 3
        assert unread_messages(manager) == []


def test_a_reload_fails_if_the_new_code_cannot_be_imported_or_set_up(project):
    address = free_address()
    unit = settings_of(unit_in(project, *cluster_options(address)))
    with started(unit), Client(address, timeout=PATIENCE_S) as client:
        (project / "jobs.py").write_text("def (")
        ended = reload(unit)
        assert (ended.returncode, "SyntaxError" in ended.stderr) == (1, True)
        (project / "jobs.py").write_text(JOBS)
        (project / "broken").touch()
        ended = reload(unit)
        assert (ended.returncode, "no model" in ended.stderr) == (1, True)
        assert client.call(2) == 0.5
        (project / "broken").unlink()
        assert reload(unit).returncode == 0


@contextmanager
def with_socket(project, listener, *options):
    number = listener.fileno()
    start = run_cluster_command(*cluster_options(), *options)
    command = [sys.executable, "-c", AS_SOCKET_UNIT, str(number), *start]
    with running(command, cwd=project, pass_fds=[number], stderr=subprocess.PIPE) as service:
        yield service


def test_a_passed_socket_at_another_address_is_logged(project):
    with (
        socket.create_server(("127.0.0.1", 0)) as listener,
        with_socket(project, listener, "--http", "unix:unused") as service,
    ):
        lines = map(str, service.stderr)
        first = next(line for line in lines if "ListenStream" in line or "ready on" in line)
        assert f"socket unit listens on 127.0.0.1:{listener.getsockname()[1]}" in first


def test_a_passed_socket_serves_http_and_keeps_requests_for_the_next_start(project):
    def ask(body):
        with urlopen(f"http://{address}/", body, PATIENCE_S) as answer:
            return answer.read().strip()

    with socket.create_server(("127.0.0.1", 0)) as listener, ThreadPoolExecutor() as threads:
        address = f"127.0.0.1:{listener.getsockname()[1]}"
        with with_socket(project, listener, "--http", address, *LONG_TIMEOUTS) as service:
            with closing(HTTPConnection(address, timeout=PATIENCE_S)) as idle:
                idle.request("POST", "/", b"4")
                assert idle.getresponse().read().strip() == b"0.25"
                (project / "hold").touch()
                held = threads.submit(ask, b"2")
                wait_until((project / "held").exists)
                service.terminate()
                assert idle.sock.recv(1) == b""  # the gateway has stopped accepting
            late = threads.submit(ask, b"8")
            wait_until(lambda: late.done() or select.select([listener], [], [], 0)[0])
            (project / "hold").unlink()
            assert (held.result(), service.wait(PATIENCE_S)) == (b"0.5", 0)
        with with_socket(project, listener, "--http", address):
            assert late.result() == b"0.125"


def test_a_cluster_is_not_started_while_one_of_its_pools_may_still_fail(project):
    (project / "hold").touch()
    (project / "broken").touch()
    address = free_address()
    unit = settings_of(unit_in(project, "workers.demo:echo", *cluster_options(address)))
    with supervised(unit) as (service, manager), Client(address, timeout=PATIENCE_S) as client:
        assert client.call(1) == 1
        (project / "hold").unlink()
        assert service.wait(PATIENCE_S) == 1
        assert unread_messages(manager) == []


@pytest.mark.parametrize(("has_http", "fix"), [(False, b"add --http"), (True, b"--allow-plain")])
def test_a_passed_socket_that_cannot_be_used_is_refused(project, has_http, fix):
    options = ["--http", f"127.0.0.1:{free_port()}"] * has_http
    with (
        socket.create_server(("0.0.0.0", 0)) as listener,
        with_socket(project, listener, *options) as service,
    ):
        assert fix in service.stderr.read()
        assert service.wait(PATIENCE_S) == 2


@pytest.mark.parametrize("is_journal", [True, False])
def test_errors_and_warnings_have_their_priority_only_in_the_journal(project, is_journal):
    address, log = free_address(), project / "log"
    with log_file(log) as file:
        inode = log.stat().st_ino + (not is_journal)
        env = os.environ | {"JOURNAL_STREAM": f"{log.stat().st_dev}:{inode}"}
        command = run_cluster_command(*cluster_options(address))
        with running(command, cwd=project, env=env, stderr=file), Client(address) as client:
            assert client.send(0).status == 500
            texts = ("ZeroDivisionError", "it is warm", "it is plain")
            wait_until(lambda: all(text in log.read_text() for text in texts))
    lines = log.read_text().splitlines()
    found = [next(line for line in lines if text in line) for text in texts]
    priorities = [line[:3] if line.startswith("<") else "" for line in found]
    assert priorities == (["<3>", "<4>", ""] if is_journal else ["", "", ""])
