"""``call add 1 b=2`` calls ``add``, but only if the cluster has exactly that name."""

import subprocess
import sys
from contextlib import closing

import psutil
import pytest

from tests.support.client.command_line import COMMAND, run
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.ports import free_address
from tests.support.processes import PROJECT, running
from tests.support.waiting import NEVER_S, PATIENCE_S, wait_until

JOBS = "tests.system.signatures.jobs"
NOTE = "add is a function, and gets the other words"
POOLS = f"""
[[pool]]
handler = "{JOBS}"
workers = 1
routes = ["add", "join"]

[[pool]]
handler = "builtins:len"
workers = 1
routes = ["*"]

[[pool]]
handler = "builtins:repr"
workers = 1
"""


def call(cluster, words):
    return run("--connect", cluster.address, "--timeout", f"{NEVER_S}s", *words.split())


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    config = tmp_path_factory.mktemp("pools") / "pools.toml"
    config.write_text(POOLS)
    with LaunchedCluster("--config", str(config), *LONG_TIMEOUTS) as cluster:
        cluster.wait_for_workers(3)
        yield cluster


@pytest.mark.parametrize(
    ("words", "output"),
    [
        ("add 1 b=2", "3"),
        ("add one two", "onetwo"),
        ("join 007 number=007", "('007', 7)"),
        ('--json add "1" b="2"', '"12"'),
    ],
)
def test_the_first_word_names_a_function(cluster, words, output):
    status, printed, errors = call(cluster, words)
    assert (status, printed) == (0, f"{output}\n")
    assert "is a function, and gets the other words" in errors


def test_a_word_that_does_not_fit_is_refused(cluster):
    status, printed, errors = call(cluster, "join a b")
    assert (status, printed) == (1, "")
    assert "number takes int, and got 'b'" in errors


@pytest.mark.parametrize(
    ("words", "lines"),
    [
        ("hello bye", ["'hello'", "'bye'"]),  # although the route "*" would match "hello"
        ("-- add 1", ["'add'", "'1'"]),
        ("--route other add 1", ["3", "1"]),
        ("add", ["'add'"]),
    ],
)
def test_other_words_stay_requests(cluster, words, lines):
    status, printed, errors = call(cluster, words)
    assert (status, printed.splitlines()) == (0, lines)
    assert "is a function" not in errors


def test_a_first_word_that_names_nothing_leaves_no_404_in_the_log():
    with LaunchedCluster("workers.demo:echo", "-w", "1", "--access-log", *LONG_TIMEOUTS) as cluster:
        assert call(cluster, "hello bye")[:2] == (0, "hello\nbye\n")
        wait_until(lambda: cluster.log().count("answered 200") == 2, what="both requests' lines")
    assert "answered 404" not in cluster.log()


def test_the_command_waits_for_the_names_of_a_module_that_is_loading(gate):
    cluster = LaunchedCluster(JOBS, "-w", "1", *LONG_TIMEOUTS, env={"LOADS_UNTIL": gate.path})
    cluster.start()
    command = [*COMMAND, "--connect", cluster.address, "--timeout", f"{NEVER_S}s", "add", "1", "2"]
    pipes = {"stdout": subprocess.PIPE, "stderr": subprocess.PIPE, "text": True}
    with closing(cluster), running(command, cwd=PROJECT, **pipes) as process:
        wait_until(lambda: is_connected(process.pid), what="the command's connection")
        gate.open()
        printed, errors = process.communicate(timeout=PATIENCE_S)
    assert (process.returncode, printed) == (0, "3\n")
    assert NOTE in errors


def is_connected(pid):
    return any(one.status == "ESTABLISHED" for one in psutil.Process(pid).net_connections())


def test_a_worker_of_the_users_own_gets_words_only_as_requests(tmp_path):
    address, config = free_address(), tmp_path / "pools.toml"
    config.write_text(f'[[pool]]\nname = "own"\nendpoints = ["{address}"]')
    worker = [sys.executable, PROJECT / "tests/support/machines/pyzmq_worker.py", address, "length"]
    with running(worker), LaunchedCluster("--config", str(config), *LONG_TIMEOUTS) as cluster:
        cluster.wait_for_workers(1)
        assert call(cluster, "hello bye")[:2] == (0, "5\n3\n")
        assert call(cluster, "--route own hello bye")[:2] == (0, "5\n3\n")
        status, printed, errors = call(cluster, "own hello")
    assert (status, printed) == (1, "")
    assert "use --route" in errors
