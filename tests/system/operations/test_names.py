"""A name belongs to one cluster at a time, and is free again however that one ended."""

import shlex
import subprocess

import pytest

from balancer.protocol.control.runtime_directory import path_of
from tests.support.clients import plain_client
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster, command_here, run_cluster_command
from tests.support.clusters.steps import WORK
from tests.support.ports import free_address
from tests.support.processes import is_alive, process_tree
from tests.support.waiting import PATIENCE_S, wait_until

ECHO = ("workers.demo:echo", "-w", "1")


def start_second(name):
    command = run_cluster_command("--name", name, "--bind", free_address(), *ECHO)
    return subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S)


def assert_can_be_started_again(first):
    again = LaunchedCluster(*ECHO, bind=first.address)
    again.name = first.name
    with again, plain_client(again.address) as client:
        assert client.ask("again")["body"] == "again"


def test_a_name_is_taken_until_the_last_request_is_answered(gate):
    with (
        LaunchedCluster(WORK, "-w", "1", *LONG_TIMEOUTS) as first,
        plain_client(first.address) as client,
    ):
        second = start_second(first.name)
        assert (second.returncode, second.stdout) == (2, "")
        command = shlex.join(run_cluster_command())
        assert second.stderr == (
            f"run_cluster.py: error: a cluster named '{first.name}' is running already "
            f"(pid {first.launcher.pid}): stop it with '{command} stop --name "
            f"{first.name}', or give the new cluster another --name and --bind"
            " (for a web application, another --name and --http)\n"
        )
        client.send({"until": gate.path})
        first.wait_for_holder()
        first.launcher.terminate()
        first.wait_for_log("draining")
        assert start_second(first.name).returncode == 2
        gate.open()
        assert client.receive()["status"] == 200


@pytest.mark.parametrize("transport", ["tcp", "ipc"])
def test_a_cluster_starts_again_after_its_launcher_was_killed(transport, tmp_path):
    """The lock, the sockets, and the port or the path of its address."""
    with LaunchedCluster(
        *ECHO, bind=f"ipc://{tmp_path}/socket" if transport == "ipc" else None
    ) as first:
        tree = process_tree(first.launcher.pid)
        first.launcher.kill()
        wait_until(lambda: not any(map(is_alive, tree)), what="no process is left")
        assert (path_of(first.name) / "control.sock").is_socket()
        assert (tmp_path / "socket").is_socket() == (transport == "ipc")
        assert_can_be_started_again(first)
    assert not path_of(first.name).exists()


def test_an_unknown_name_lists_the_running_clusters_and_a_name_is_free_when_stop_returns():
    with LaunchedCluster(*ECHO) as first:
        done = command_here("status", "--name", f"not-{first.name}")
        assert (done.returncode, done.stdout) == (1, "")
        before, _, others = done.stderr.partition(" is running; choose another with --name: ")
        assert before == f"no cluster named 'not-{first.name}'"
        assert first.name in others.removesuffix("\n").split(", ")
        assert command_here("stop", "--name", first.name).returncode == 0
        assert_can_be_started_again(first)
