"""This code beside earlier releases, which are taken from the history of git."""

import os
import re
import shutil
import signal
import subprocess
import sys

import pytest

from balancer import BadRequest, Client, Unavailable
from tests.support.cluster import LaunchedCluster, command_here
from tests.support.clusters.steps import balancer_pid, worker_pids
from tests.support.http import HttpClient
from tests.support.ports import free_address, free_port
from tests.support.processes import PROJECT, running
from tests.support.waiting import PATIENCE_S, wait_until
from tests.system.packaging import outlives_upgrade

# The table of raised limits names modules and constants that earlier releases may lack.
pytestmark = [pytest.mark.earlier_releases, pytest.mark.real_limits]

RELEASES = {
    "0.7.2": "53d52dd",
    "0.13.0": "b506b2b",
    "0.19.0": "078b711",
    "0.25.0": "7d4b4f4",
    "0.32.0": "5982e1ed",
    "0.36.0": "efc9825b",
    "0.41.0": "e300ad86",
    "0.46.0": "511f5701",
    "0.52.0": "a8f8e551",
}
RELEASES_WHOSE_EXECUTORS_MIX = [*RELEASES][[*RELEASES].index("0.36.0") :]
"""The releases whose running Executor must work with today's workers, and the reverse. The page
"Upgrading" warns of the earlier ones."""


@pytest.fixture(params=RELEASES)
def release(request, tmp_path):
    """A folder with an earlier release."""
    command = ["git", "archive", RELEASES[request.param], ":!tests"]
    archive = subprocess.check_output(command, cwd=PROJECT)
    subprocess.run(["tar", "-x"], input=archive, cwd=tmp_path, check=True)
    (tmp_path / "jobs.py").write_text("def echo(request): return request\n")
    return tmp_path


def upgrade(folder):
    shutil.rmtree(folder / "balancer")
    shutil.copytree(PROJECT / "balancer", folder / "balancer")


def replace_worker(cluster):
    pid = cluster.kill("echo-1")
    wait_until(lambda: cluster.worker("echo-1")["pid"] not in (pid, None))


def replace_balancer(cluster):
    os.kill(balancer_pid(cluster), signal.SIGKILL)
    wait_until(lambda: cluster.look()["cluster"]["balancer_restarts"] == 1)


@pytest.mark.parametrize(
    "steps",
    [(replace_worker, replace_balancer), (replace_balancer, replace_worker)],
    ids=["worker first", "balancer first"],
)
def test_calls_go_on_after_an_upgrade_under_a_running_cluster(release, steps):
    arguments = ["jobs:echo", "-w", "1"]
    http = HttpClient(free_port())
    arguments += ["--http", http.host]
    with (
        LaunchedCluster(*arguments, project=release, cwd=release) as cluster,
        Client(cluster.address, timeout=PATIENCE_S) as client,
    ):
        assert cluster.look()["cluster"]["version"] in RELEASES
        assert http.post("/", 21).json == 21
        upgrade(release)
        for step in steps:
            step(cluster)
            pids = worker_pids(cluster)
            for payload in ("small", bytes(1_000_000)):
                assert client.call(payload) == payload
            assert http.post("/", 21).json == 21
            assert worker_pids(cluster) == pids


NOTES_ITS_END = """
import atexit, os, pathlib

def pid(request):
    atexit.register(pathlib.Path(f"ended-{os.getpid()}").touch)
    return os.getpid()
"""


@pytest.mark.parametrize("options", [[], ["--preload"]], ids=["plain", "preload"])
@pytest.mark.parametrize("release", ["0.41.0"], indirect=True)
def test_new_workers_obey_the_stop_signal_of_an_earlier_launcher(release, options):
    (release / "jobs.py").write_text(NOTES_ITS_END)
    with (
        LaunchedCluster("jobs:pid", "-w", "1", *options, project=release, cwd=release) as cluster,
        Client(cluster.address, timeout=PATIENCE_S) as client,
    ):
        upgrade(release)
        ended = set()
        for _ in range(2):
            assert command_here("restart", "--wait", "--name", cluster.name).returncode == 0
            ended.add(f"ended-{client.call(0)}")
        cluster.launcher.terminate()
        assert cluster.launcher.wait(PATIENCE_S) == 0
    assert len(ended) == 2
    assert {file.name for file in release.glob("ended-*")} == ended


@pytest.mark.parametrize("release", ["0.7.2", "0.13.0"], indirect=True)
def test_an_earlier_cluster_or_worker_gets_no_call_of_function(release):
    with (
        LaunchedCluster("jobs:echo", "-w", "1", project=release, cwd=release) as cluster,
        Client(cluster.address) as client,
    ):
        with pytest.raises(BadRequest, match="too old"):
            client.function("echo")(1)
        upgrade(release)
        replace_balancer(cluster)
        assert client.call(1) == 1
        with pytest.raises(Unavailable, match="probe = true"):
            client.function("echo")(1)
        replace_worker(cluster)
        assert client.function("echo")(request=1) == 1


CALLS = """
import sys, balancer
with balancer.Client(sys.argv[1]) as client:
    print(balancer.__version__, flush=True)
    for line in sys.stdin:
        print(client.call(1, once=True), client.call(2, timeout=60), *client.map([3]), flush=True)
"""


@pytest.mark.parametrize("is_client_older", [True, False])
def test_clients_and_clusters_mix_across_a_stop(release, is_client_older):
    of_client, of_cluster = (release, PROJECT) if is_client_older else (PROJECT, release)
    folder = release / "handlers"
    folder.mkdir()
    shutil.copy(release / "jobs.py", folder)
    address, pipes = free_address(), {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with running(
        [sys.executable, "-c", CALLS, address], cwd=of_client, text=True, **pipes
    ) as calls:
        assert (calls.stdout.readline().strip() in RELEASES) == is_client_older
        for _ in range(2):
            with LaunchedCluster(
                "jobs:echo", "-w", "1", project=of_cluster, cwd=folder, bind=address
            ) as cluster:
                print(file=calls.stdin, flush=True)
                assert calls.stdout.readline() == "1 2 3\n"
            assert "unknown key" not in cluster.log()


@pytest.mark.parametrize("use", outlives_upgrade.USES)
@pytest.mark.parametrize("is_program_older", [True, False], ids=["upgrade", "downgrade"])
@pytest.mark.parametrize("release", RELEASES_WHOSE_EXECUTORS_MIX, indirect=True)
def test_an_executor_works_with_workers_of_another_release(release, is_program_older, use):
    installed, other = release / "balancer", release / "other"
    shutil.copytree(PROJECT / "balancer", other)
    if not is_program_older:
        swap(installed, other)
    program = shutil.copy(outlives_upgrade.__file__, release)
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE}
    with running([sys.executable, program, use], cwd=release, text=True, **pipes) as process:
        assert process.stdout.readline().strip() == version_in(installed)
        swap(installed, other)
        output, _ = process.communicate("\n", timeout=PATIENCE_S)
    assert (output.strip(), process.returncode) == (version_in(installed), 0)


def version_in(package):
    return re.search(r'__version__ = "(.+)"', (package / "__init__.py").read_text())[1]


def swap(first, second):
    aside = first.rename(first.with_name("aside"))
    second.rename(first)
    aside.rename(second)
