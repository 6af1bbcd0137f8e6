"""``--on`` with a real Dask scheduler and one Dask worker, on loopback."""

import shutil
import subprocess
from contextlib import ExitStack, contextmanager
from pathlib import Path
from types import SimpleNamespace

import pytest

from balancer.keys.key_file import create_key_file, read_secrets
from tests.cluster import jobs
from tests.cluster.stream import stream
from tests.engines.dask_commands import runs_handler, scheduler_command, worker_command
from tests.support.clients import asker
from tests.support.cluster import Cluster, command_here
from tests.support.ports import free_port
from tests.support.processes import is_alive, process_tree
from tests.support.waiting import wait_until

TIMEOUT_S = 60


@contextmanager
def dask_cluster(folder, *worker_options):
    port, log = free_port(), folder / "log"
    worker = [*worker_command("127.0.0.1", f"127.0.0.1:{port}", folder), *worker_options]
    with log.open("w") as output, ExitStack() as stack:
        for command in (scheduler_command("127.0.0.1", port), worker):
            process = stack.enter_context(subprocess.Popen(command, cwd=folder, stderr=output))
            stack.callback(process.kill)
        wait_until(lambda: "Registered to" in log.read_text(), TIMEOUT_S)
        yield SimpleNamespace(on=f"dask://127.0.0.1:{port}", folder=folder, pid=process.pid)


@pytest.fixture(scope="module")
def dask(tmp_path_factory):
    with dask_cluster(tmp_path_factory.mktemp("dask")) as dask:
        yield dask


@pytest.fixture
def project(tmp_path):
    shutil.copy(jobs.__file__, tmp_path)
    return tmp_path


def processes(dask):
    return set(filter(runs_handler, process_tree(dask.pid)))


def leftovers(dask):
    return [*process_tree(dask.pid) - {dask.pid}, *dask.folder.glob("*/*/failover-*")]


def failure(project, *arguments):
    cluster = Cluster(*arguments, "-w", "1", cwd=project)
    cluster.start()
    try:
        return cluster.launcher.wait(TIMEOUT_S), cluster.log()
    finally:
        cluster.close()


def test_scale_and_restart_disturb_no_request_and_the_end_leaves_nothing(dask, project):
    options = ("-w", "1", "--stop-grace", "10ms")  # a worker that is stopped too early is killed
    with Cluster("jobs:work", "--on", dask.on, *options, cwd=project) as cluster:
        with (
            stream(cluster.address, project / "runs", 20) as load,
            asker(cluster.address) as client,
        ):
            command_here("scale", "work", "2", "--name", cluster.name)
            cluster.wait_for_workers(2, TIMEOUT_S)
            old = processes(dask)
            job = {"until": str(project / "go"), "record": str(project / "held")}
            held = client.send(job, timeout_ms=100_000, try_timeout_ms=90_000)
            wait_until((project / "held").exists)
            command_here("restart", "--name", cluster.name)
            wait_until(lambda: cluster.log().count("ready after") >= 4, TIMEOUT_S)
            command_here("scale", "work", "1", "--name", cluster.name)
            wait_until(lambda: len(processes(dask)) <= 2, TIMEOUT_S)
            (project / "go").touch()
            assert client.reply(held).body["pid"] in old
            wait_until(lambda: len(processes(dask)) == 1 and not old & processes(dask), TIMEOUT_S)
        load.assert_undisturbed()
        command_here("stop", "--name", cluster.name)
        assert leftovers(dask) == []


def test_restart_ships_new_code_and_workers_return_with_the_last_good_code(dask, project):
    cluster = Cluster("jobs:work", "--on", dask.on, "-w", "1", cwd=project)
    with cluster, asker(cluster.address) as client:
        (project / "jobs.py").write_text("import no_such_package")
        command_here("restart", "--name", cluster.name)
        cluster.wait_for_log("keeps its old code", TIMEOUT_S)
        client.ask({"do": "spin"}, try_timeout_ms=200, timeout_ms=1000)
        cluster.wait_for_log("hung in request", TIMEOUT_S)
        assert "in _spin" in cluster.log()
        assert client.ask({}).status == 200
        (project / "jobs.py").write_text("def work(request): return 'new'")
        command_here("restart", "--name", cluster.name)
        wait_until(lambda: client.ask({}).body == "new", TIMEOUT_S)


def test_the_own_key_stays_here_and_a_killed_launcher_leaves_nothing(dask, project):
    create_key_file(project / "key")
    with Cluster("jobs:work", "--on", dask.on, "-w", "1", "--key", "key", cwd=project) as cluster:
        [shipped], [pid] = dask.folder.rglob("*key"), processes(dask)
        [secret] = read_secrets(shipped)
        assert secret not in read_secrets(project / "key")
        assert secret.decode() not in cluster.log() + (dask.folder / "log").read_text()
        sockets = Path(Path(f"/proc/{pid}/cmdline").read_text().rpartition("=")[2].strip("\0"))
        assert sockets.exists()
        cluster.launcher.kill()
        wait_until(lambda: not leftovers(dask) and not is_alive(pid) and not sockets.exists())


def test_a_failing_import_ends_the_start_with_its_traceback(dask, project):
    (project / "jobs.py").write_text("import no_such_package")
    exit_code, log = failure(project, "jobs:work", "--on", dask.on)
    assert exit_code == 1
    assert 'jobs.py", line 1' in log
    assert "could start on Dask: ModuleNotFoundError" in log.splitlines()[-1]


def test_a_dask_worker_without_the_package_is_named(project):
    with dask_cluster(project, "--preload", "import sys; sys.modules['balancer'] = None") as dask:
        exit_code, log = failure(project, "jobs:work", "--on", dask.on)
    assert exit_code == 2
    assert "install this version of failover-cluster" in log.splitlines()[-1]


@pytest.mark.parametrize(
    ("text", "error"),
    [
        ('on = "head:8786"', "write dask://HOST:8786"),
        ('on = "dask://head:8786"\nrestart = false', "always restarted"),
        ('on = "dask://head:8786"\n[[pool]]\nendpoints = []', "a handler in every pool"),
    ],
)
def test_what_an_engine_cannot_do_is_refused(project, text, error):
    (file := project / "cluster.toml").write_text(text)
    assert error in command_here("--config", str(file), "--print-config").stderr


def test_a_missing_scheduler_is_named(project):
    exit_code, log = failure(project, "jobs:work", "--on", f"dask://127.0.0.1:{free_port()}")
    assert exit_code == 1
    assert "no Dask scheduler answers" in log.splitlines()[-1]
