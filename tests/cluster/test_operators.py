"""A cluster in an operator's environment: its sockets, limits, probes and addresses."""

import errno
import http.client
import os
import resource
import socket
import tempfile
from contextlib import closing
from pathlib import Path

import pytest

import balancer
from balancer.cli.cluster_commands import not_running
from balancer.control import runtime_directory
from balancer.control.channel import listen
from balancer.control.queries import NotRunning, connect, running_names
from balancer.control.runtime_directory import NameTaken, RuntimeDirectory, control_path, path_of
from balancer.descriptor_limit import DESCRIPTORS_MAX
from tests.support.clients import plain_client
from tests.support.cluster import Cluster, command_here
from tests.support.ports import free_port
from tests.support.processes import process_tree
from tests.support.waiting import wait_until

ECHO = ("workers.demo:echo", "-w", "1")
NAME = f"operators-{os.getpid()}"


@pytest.fixture
def folder():
    """Return a directory whose path is short enough for sockets."""
    with tempfile.TemporaryDirectory(dir="/tmp") as path:
        yield path


def test_commands_find_a_cluster_with_its_own_runtime_dir(folder):
    with Cluster(*ECHO, "--runtime-dir", f"{folder}/new") as cluster:
        assert cluster.worker("echo-1")["endpoint"].startswith(f"ipc://{folder}/new/")
        assert control_path(cluster.name).resolve().is_relative_to(folder)
        for other in (None, folder):
            with pytest.raises(NameTaken):
                RuntimeDirectory(cluster.name, other)
        assert command_here("stop", "--name", cluster.name).returncode == 0
        assert cluster.launcher.wait(30) == 0
    assert not path_of(cluster.name).exists()
    assert list(Path(folder).rglob(cluster.name)) == []


def test_a_cluster_of_a_program_takes_a_runtime_dir(folder):
    with balancer.Cluster("workers.demo:echo", workers=1, runtime_dir=Path(folder)) as cluster:
        assert cluster.address.startswith(f"ipc://{folder}/")
        assert cluster.send("hi").body == "hi"


def test_a_cluster_with_another_tmp_is_found_or_explained(folder, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(runtime_directory, "_TMP", "/missing")
        directory = RuntimeDirectory(NAME, folder)
    with listen(NAME, folder):
        assert NAME in running_names()
        directory.close()
        assert "PrivateTmp" in not_running(NAME)


def test_another_users_cluster_is_named_in_any_directory(folder, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(os, "getuid", lambda: 54321)
        path_of(NAME, folder).mkdir(parents=True)
        with listen(NAME, folder):
            with pytest.raises(NotRunning):  # the directory only has that user's number
                connect(NAME)
            patch.undo()
            assert "sudo -u '#54321'" in not_running(NAME)


def test_the_probe_fails_without_a_worker_and_during_the_stop():
    with (
        Cluster("workers.demo:slow", "-w", "1") as cluster,
        plain_client(cluster.address) as client,
    ):

        def exit_code(*words):
            return command_here(*words, "--name", cluster.name).returncode

        exit_code("drain", "slow-1")
        wait_until(lambda: cluster.worker("slow-1")["state"] == "drained")
        assert (exit_code("status"), exit_code("status", "--check")) == (0, 1)
        exit_code("ready", "slow-1")
        wait_until(lambda: exit_code("status", "--check") == 0, 30)
        client.send(9)
        cluster.wait_for_holder()
        cluster.launcher.terminate()
        wait_until(lambda: cluster.look()["cluster"]["draining"])
        assert exit_code("status", "--check") == 1
        cluster.kill("slow-1")


def test_every_process_has_a_raised_descriptor_limit():
    low = ("sh", "-c", 'ulimit -Sn 64 && exec "$@"', "sh")
    with Cluster(*ECHO, "--http", f"127.0.0.1:{free_port()}", prefix=low) as cluster:
        pids = process_tree(cluster.launcher.pid)
        assert len(pids) >= 4
        for soft, hard in (resource.prlimit(pid, resource.RLIMIT_NOFILE) for pid in pids):
            assert soft == min(hard, DESCRIPTORS_MAX)


@pytest.mark.parametrize("host", ["127.0.0.1", "[::1]"])
def test_both_web_servers_take_their_address_and_the_allowed_hosts(host):
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
    except OSError:
        if host == "[::1]":
            pytest.skip("this machine has no IPv6")
    page, gateway = (f"{host}:{free_port()}" for _ in range(2))
    with Cluster(*ECHO, "--dashboard", page, "--http", gateway, "--allowed-hosts", "a.example"):
        for address, method, body in ((page, "GET", None), (gateway, "POST", "1")):
            names = {address: 200, "a.example": 200, "a.example:8443": 200, "b.example": 421}
            for name, status in names.items():
                with closing(http.client.HTTPConnection(address, timeout=30)) as connection:
                    headers = {"Host": name, "Content-Type": "application/json"}
                    connection.request(method, "/", body, headers)
                    assert connection.getresponse().status == status


def test_a_low_hard_limit_is_named_with_its_fix():
    with Cluster(*ECHO, prefix=("sh", "-c", 'ulimit -n 70 && exec "$@"', "sh")) as cluster:
        assert "LimitNOFILE" in cluster.wait_for_log("the hard limit is 70")


@pytest.mark.parametrize(("step", "code"), [("chmod", errno.EROFS), ("write_text", errno.ENOSPC)])
def test_a_read_only_or_full_disk_is_named_with_its_fix(folder, monkeypatch, step, code):
    def refuse(*_):
        raise OSError(code, os.strerror(code))

    monkeypatch.setattr(Path, step, refuse)
    with pytest.raises(PermissionError, match=f"{os.strerror(code)}.*--runtime-dir"):
        RuntimeDirectory(NAME, folder)
