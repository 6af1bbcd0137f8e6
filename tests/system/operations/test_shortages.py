"""A shortage ends a first start with its cause, and is waited out later. The limits are real."""

import os
import resource
import signal
import subprocess
import sys
from contextlib import closing

import pytest

import balancer
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster, command_here, run_cluster_command
from tests.support.clusters.cluster_processes import children_of, workers_of
from tests.support.clusters.steps import paused
from tests.support.http import HttpClient
from tests.support.ports import free_port
from tests.support.processes import PROJECT, python_path
from tests.support.waiting import PATIENCE_S, wait_until

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs Linux")

USER = 54401
"""A user id that has no process. The limit of processes counts each thread of a user."""
SQRT = ("math:sqrt", *LONG_TIMEOUTS)


@pytest.fixture
def as_user(folder):
    """Return a prefix that runs a command as USER, because the limit does not bind root."""
    prefix = ("setpriv", f"--reuid={USER}", f"--regid={USER}", "--clear-groups")
    probe = ["env", *prefix, sys.executable, "-c", "import balancer.cli.main"]
    if os.geteuid() != 0 or subprocess.run(probe, cwd=PROJECT, capture_output=True).returncode:
        pytest.skip("needs root, setpriv and a Python that other users can run")
    os.chown(folder, USER, USER)
    return prefix


def limit_processes(as_user, pid, count):
    """Set the soft limit of a running process. Its new children inherit it."""
    subprocess.run([*as_user, "prlimit", f"--pid={pid}", f"--nproc={count}:"], check=True)


def lift_limit(as_user, pid):
    hard = resource.getrlimit(resource.RLIMIT_NPROC)[1]
    limit_processes(as_user, pid, "unlimited" if hard == resource.RLIM_INFINITY else hard)


def error_of_start(*arguments, prefix):
    """Return the last line of a cluster that must fail to start."""
    with closing(LaunchedCluster(*SQRT, *arguments, prefix=prefix)) as cluster:
        cluster.start()
        assert cluster.launcher.wait(PATIENCE_S) == 1
        assert "Traceback" not in cluster.log()
        return cluster.log().splitlines()[-1]


def log_of_serving_cluster(options, open_files):
    """Return the log of a cluster that must answer, although not all its workers may get ready."""
    with closing(
        LaunchedCluster(*SQRT, *options, prefix=("prlimit", f"--nofile={open_files}"))
    ) as cluster:
        cluster.start()
        cluster.wait_for_log("ready on")
        assert_answers(cluster)
        return cluster.log()


def assert_answers(cluster):
    with balancer.Client(cluster.address, timeout=PATIENCE_S) as client:
        assert client.call(9) == 3


@pytest.mark.parametrize("options", [[], ["--preload"], ["--concurrency", "2"]], ids=str)
def test_the_number_of_open_files_that_the_error_names_is_enough(options):
    options = ["-w", "3", *options]
    error = error_of_start(*options, prefix=("prlimit", "--nofile=36"))
    needed = error.partition("the balancer needs at least ")[2].partition(" ")[0]
    assert "but the hard limit" in log_of_serving_cluster(options, needed)


@pytest.mark.parametrize("limit", [*range(49, 54)])
def test_a_command_with_too_few_open_files_for_all_workers_warns_and_serves(limit):
    assert f"but the hard limit is {limit}" in log_of_serving_cluster(["-w", "5"], limit)


@pytest.mark.parametrize(
    ("count", "options"), [(2, []), (4, []), (9, []), (6, ["--preload"])], ids=str
)
def test_too_few_processes_end_the_start_with_the_fix(as_user, folder, count, options):
    limited = (*as_user, "prlimit", "--core=0", f"--nproc={count}")
    error = error_of_start("-w", "1", "--runtime-dir", folder, *options, prefix=limited)
    assert "raise `ulimit -u`" in error


@pytest.mark.parametrize(("limit", "has_key"), [(7, False), (11, False), (19, True), (20, True)])
def test_the_command_worker_names_a_lack_of_open_files(tmp_path, limit, has_key):
    """At these limits, libzmq would abort, or the self-test of the encryption would time out."""
    (key := tmp_path / "key").write_text(command_here("key").stdout)
    key.chmod(0o600)
    words = ["math:sqrt", "--bind", "tcp://127.0.0.1:*", *(["--key", str(key)] * has_key)]
    command = ["prlimit", f"--nofile={limit}", *run_cluster_command("worker", *words)]
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S)
    assert done.returncode > 0
    assert "Too many open files: raise `ulimit -n`" in done.stderr
    assert "Traceback" not in done.stderr


def test_a_command_names_a_lack_of_open_files():
    command = ["prlimit", "--nofile=5", *run_cluster_command("check", "math:sqrt")]
    done = subprocess.run(command, capture_output=True, text=True, timeout=PATIENCE_S)
    assert done.stderr.splitlines()[-1].endswith("Too many open files: raise `ulimit -n`")


def test_a_gateway_that_can_never_start_ends_the_start(tmp_path):
    (tmp_path / "sitecustomize.py").write_text(
        "import resource, sys\n"
        "if 'balancer.web.gateway' in sys.orig_argv:\n"
        "    resource.setrlimit(resource.RLIMIT_NOFILE, (4, 4))\n"
    )
    prefix = ("env", f"PYTHONPATH={python_path(tmp_path)}")
    error = error_of_start("-w", "1", "--http", f"127.0.0.1:{free_port()}", prefix=prefix)
    assert "the HTTP gateway cannot start" in error
    assert "Too many open files" in error


def test_a_disk_without_room_for_a_workers_socket_is_named(folder):
    if subprocess.run(["sh", "-c", "unshare -m true"], capture_output=True).returncode:
        pytest.skip("needs root and unshare")
    mount = 'mount -t tmpfs -o nr_inodes=6 none "$0" && exec "$@"'
    prefix = ("unshare", "-m", "sh", "-c", mount, folder)
    error = error_of_start("-w", "1", "--runtime-dir", folder, prefix=prefix)
    assert "no worker of pool 'sqrt' could start: cannot listen" in error
    assert "No space left on device" in error


@pytest.mark.parametrize("options", [[], ["--preload"]], ids=str)
def test_a_worker_and_the_balancer_return_after_a_shortage_of_processes(as_user, folder, options):
    with LaunchedCluster(
        *SQRT, "-w", "1", "--runtime-dir", folder, *options, prefix=as_user
    ) as cluster:
        launcher = cluster.launcher.pid
        [worker], [server] = workers_of(launcher), children_of(launcher, "balancer.router")
        parents = {launcher, *children_of(launcher, "balancer.worker")} - {worker}
        for pid in parents:
            limit_processes(as_user, pid, 1)
        os.kill(worker, signal.SIGKILL)
        assert "raise `ulimit -u`" in cluster.wait_for_log(" s (5 failed starts in a row")
        os.kill(server, signal.SIGKILL)
        cluster.wait_for_log("the workers keep running (5 failed starts in a row")
        for pid in parents:
            lift_limit(as_user, pid)
        cluster.wait_for_log("back after")
        assert_answers(cluster)
        assert "Traceback" not in cluster.log()


def test_a_gateway_without_a_thread_logs_one_line_and_recovers(as_user, folder):
    http = HttpClient(free_port())
    options = ("-w", "1", "--runtime-dir", folder, "--http", http.host)
    with LaunchedCluster(*SQRT, *options, prefix=as_user) as cluster:
        assert http.get("/healthz").status == 200
        [gateway] = children_of(cluster.launcher.pid, "balancer.web.gateway")
        limit_processes(as_user, gateway, 1)
        assert http.get("/readyz").status == 500
        cluster.wait_for_log("raise `ulimit -u`")
        lift_limit(as_user, gateway)
        wait_until(lambda: http.get("/readyz").status == 200)
        assert "Traceback" not in cluster.log()


def test_a_cluster_object_without_a_thread_raises_and_leaves_no_process(as_user, folder):
    program = (
        "import balancer, os, sys\n"
        "try:\n"
        "    balancer.Cluster('math:sqrt', workers=1, runtime_dir=sys.argv[1])\n"
        "except balancer.ClusterFailed as error:\n"
        "    print(error)\n"
        "    os.waitpid(-1, os.WNOHANG)\n"
    )
    command = [*as_user, "prlimit", "--nproc=2", sys.executable, "-c", program, folder]
    done = subprocess.run(command, cwd=PROJECT, capture_output=True, text=True, timeout=PATIENCE_S)
    assert "can't start new thread: raise `ulimit -u`" in done.stdout
    assert "ChildProcessError" in done.stderr


@pytest.mark.short_limit
def test_a_silent_cluster_is_not_reported_as_ended(monkeypatch):
    with balancer.Cluster("math:sqrt", workers=1) as cluster:
        launcher = cluster.status()["cluster"]["launcher_pid"]
        with paused(launcher), monkeypatch.context() as patch:
            patch.setattr("balancer.embedded.cluster.COMMAND_TIMEOUT_S", 0.2)
            with pytest.raises(balancer.ClusterFailed, match=r"has not answered within 0\.2 s"):
                cluster.status()
        assert cluster.status()["cluster"]["launcher_pid"] == launcher
