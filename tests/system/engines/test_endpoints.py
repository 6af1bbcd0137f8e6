"""The command ``endpoints``, and pools that begin without a worker."""

import os
import signal
import sys
from contextlib import ExitStack

import pytest

from balancer.protocol.control.queries import ask
from tests.support.clients import asker
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster, command_here
from tests.support.ports import free_address
from tests.support.processes import running
from tests.support.waiting import wait_until
from tests.system.engines.endpoint_steps import EMPTY_POOL, is_listening, set_endpoints, slots


@pytest.fixture(scope="module")
def addresses():
    addresses = [free_address() for _ in range(3)]
    command = [
        sys.executable,
        "-m",
        "balancer.worker",
        "tests.support.handlers.jobs:work",
        "--bind",
    ]
    with ExitStack() as stack:
        for address in addresses:
            stack.enter_context(running([*command, address]))
        wait_until(lambda: all(map(is_listening, addresses)))
        yield addresses


@pytest.fixture
def cluster(tmp_path):
    (tmp_path / "cluster.toml").write_text(EMPTY_POOL)
    with LaunchedCluster("--config", "cluster.toml", *LONG_TIMEOUTS, cwd=tmp_path) as cluster:
        yield cluster


def test_requests_wait_for_the_first_worker_and_after_the_last(cluster, addresses):
    with asker(cluster.address) as client:
        for address in addresses[:2]:
            waiting = client.send({})
            assert client.ask({}, timeout_ms=1200).status == 504
            set_endpoints(cluster, address)
            assert client.reply(waiting).status == 200
            set_endpoints(cluster)
            assert slots(cluster) == {}


def test_a_request_that_every_worker_has_failed_waits_for_no_other(cluster, addresses, tmp_path):
    set_endpoints(cluster, addresses[0])
    cluster.wait_for_workers(1)
    with asker(cluster.address) as client:
        reply = client.ask({"until": str(tmp_path / "go")}, try_timeout_ms=100)
    (tmp_path / "go").touch()
    assert reply.reason == "exhausted"


def test_a_removed_worker_finishes_and_the_others_keep_their_slots(cluster, addresses, tmp_path):
    first, second, third = addresses
    set_endpoints(cluster, first)
    cluster.wait_for_workers(1)
    with asker(cluster.address) as client:
        held = client.send({"until": str(tmp_path / "go")})
        cluster.wait_for_holder()
        set_endpoints(cluster, second, first)
        done = set_endpoints(cluster, third, second)
        assert done.stdout == "pool jobs: 1 added, 1 removed, 1 kept\n"
        assert slots(cluster) == {"jobs-2": second, "jobs-3": third}
        (tmp_path / "go").touch()
        reply = client.reply(held)
        assert (reply.status, reply.worker, reply.tried) == (200, "jobs-1", [])
        cluster.wait_for_workers(2)
        assert {one.worker for one in client.ask_at_once(9, {})} <= {"jobs-2", "jobs-3"}
    assert "already" in set_endpoints(cluster, second, third).stdout


def test_endpoints_set_by_command_last_until_the_file_changes_its_list(
    cluster, addresses, tmp_path
):
    set_endpoints(cluster, *addresses[:2])
    set_endpoints(cluster, addresses[1])
    cluster.launcher.send_signal(signal.SIGHUP)
    cluster.wait_for_log("reload requested")
    os.kill(cluster.look()["cluster"]["balancer_pid"], signal.SIGKILL)
    cluster.wait_for_log("back (pid")
    cluster.wait_for_workers(1)
    with asker(cluster.address) as client:
        assert client.ask({}).worker == "jobs-2"
    (tmp_path / "cluster.toml").write_text(EMPTY_POOL.replace("[]", str(addresses[2:])))
    cluster.launcher.send_signal(signal.SIGHUP)
    wait_until(lambda: slots(cluster) == {"jobs-1": addresses[2]})


def test_a_wrong_list_changes_nothing(cluster, addresses):
    set_endpoints(cluster, addresses[0])
    refused = {
        "is not an address": ["6001"],
        "needs a name and a port": ["dns://localhost"],
        "named twice": [addresses[1]] * 2,
        "the cluster's own": [cluster.address],
        "use a DNS name": [addresses[1]] * 4000,
    }
    for error, wrong in refused.items():
        done = set_endpoints(cluster, *wrong)
        assert (done.returncode, error in done.stderr) == (1, True), done.stderr
    assert "the pools are: jobs" in set_endpoints(cluster, pool="other").stderr
    assert "list of strings" in ask(cluster.name, "endpoints", pool="jobs", endpoints=[1])["error"]
    assert slots(cluster) == {"jobs-1": addresses[0]}


def test_the_command_takes_a_name(cluster, addresses):
    set_endpoints(cluster, addresses[0].replace("tcp://127.0.0.1", "dns://localhost"))
    cluster.wait_for_workers(1)
    with asker(cluster.address) as client:
        assert client.ask({}).status == 200
    assert slots(cluster) == {"jobs-1": addresses[0]}


def test_other_commands_show_the_addresses_or_say_what_to_do_with_endpoints(cluster, addresses):
    def run(*words):
        return command_here(*words, "--name", cluster.name)

    set_endpoints(cluster, addresses[0])
    assert "'endpoints jobs ADDRESS ...'" in run("scale", "jobs", "2").stderr
    assert "the workers are: jobs-1" in run("drain", "job-1").stderr
    assert "where it was started" in run("restart").stdout
    titles, row = run("status").stdout.splitlines()[3:5]
    assert row.index(addresses[0]) == titles.index("ADDRESS")
    assert set_endpoints(cluster).stdout.endswith(f"and before it had: {addresses[0]}\n")
