"""What user code finds in a worker: its variables, its release, its signals and its time."""

import os
import shutil
import signal
import subprocess

import pytest

from tests.support.clients import plain_client
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster, command_here, run_cluster_command
from tests.support.waiting import PATIENCE_S, wait_until

JOBS = """
import os, subprocess, sys, threading, time
from concurrent.futures import ProcessPoolExecutor
from multiprocessing import get_context
from pathlib import Path
from balancer import current, task

def run(request):
    return [eval(request)]

@task(try_timeout=100)
def limited(request):
    return current().remaining_s()

def in_process(method):
    with ProcessPoolExecutor(1, get_context(method)) as pool:
        return pool.submit(run, "1 + 1").result()

def export():
    threading.main_thread().join()
    time.sleep(3.5)  # longer than SHORT_GRACE_S
    Path("exported").touch()
"""
MODEL = """
import os, time
print(f"number {os.environ['WORKER_NUMBER']} has {os.environ['GPU']}")

def predict(request):
    while not os.path.exists("go"):
        time.sleep(0.01)
    return os.environ["GPU"]
"""
POOL = '[[pool]]\nname = "m"\nhandler = "model:predict"\nenv.GPU = "{}"\n'


def evaluate(cluster, code, **header):
    with plain_client(cluster.address) as client:
        reply = client.ask(code, **header)
    assert reply["status"] == 200, reply
    return reply["body"][0]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory):
    here = tmp_path_factory.mktemp("ordinary")
    (here / "jobs.py").write_text(JOBS)
    env = {"CLUSTER_WORKERS": "1", "CLUSTER_REGION": "north", "PYTHONUNBUFFERED": ""}
    as_background_job = ["sh", "-c", 'ulimit -c 0; trap "" INT QUIT HUP; exec "$@"', "sh"]
    with LaunchedCluster(
        "jobs:run", "jobs:limited", cwd=here, env=env, prefix=as_background_job
    ) as cluster:
        cluster.wait_for_workers(2)
        yield cluster


def test_a_worker_gets_no_internal_environment_variables(cluster):
    found = evaluate(cluster, "dict(os.environ)")
    added = {name for name in found.keys() - os.environ.keys() if not name.endswith("_THREADS")}
    documented = {"WORKER_NUMBER", "CLUSTER_BIND", "CLUSTER_NAME"}
    assert added - {"PYTHONUNBUFFERED", "PWD", "SHLVL"} == {*documented, "CLUSTER_REGION"}
    assert found["PYTHONUNBUFFERED"] == ""
    evaluate(cluster, "print('without a flush')")
    cluster.wait_for_log("| without a flush")


def test_a_program_that_a_handler_starts_has_the_usual_signals(cluster):
    for name in ("INT", "QUIT", "TERM", "HUP", "PIPE", "ALRM", "USR1", "USR2"):
        code = evaluate(cluster, f"subprocess.call('kill -{name} $$', shell=True)")
        assert code == -signal.Signals[f"SIG{name}"]


@pytest.mark.parametrize("method", ["spawn", "forkserver"])
def test_a_handler_may_use_multiprocessing(cluster, method):
    assert evaluate(cluster, f"in_process({method!r})") == [2]


def test_the_remaining_time_ends_when_the_worker_is_given_up(cluster):
    code = "current().remaining_s()"
    assert 100 < evaluate(cluster, code, timeout_ms=300_000) <= 300  # one attempt may use all
    assert 0 < evaluate(cluster, code, timeout_ms=300_000, try_timeout_ms=100_000) <= 100
    with plain_client(cluster.address) as client:
        assert 0 < client.ask("x", route="limited", timeout_ms=300_000)["body"] <= 100


def test_workers_share_a_queue_and_keep_their_variables(tmp_path):
    (tmp_path / "model.py").write_text(MODEL)
    (tmp_path / "c.toml").write_text(POOL.format("a") + POOL.format("b"))
    subprocess.run(run_cluster_command("check", "--config", "c.toml"), cwd=tmp_path, check=True)
    with LaunchedCluster("--config", "c.toml", *LONG_TIMEOUTS, cwd=tmp_path) as cluster:
        with plain_client(cluster.address) as one, plain_client(cluster.address) as two:
            one.send("x")
            two.send("x")
            cluster.wait_for_holder(but="m-1")
            cluster.wait_for_holder(but="m-2")
            (tmp_path / "go").touch()
            assert {one.receive()["body"], two.receive()["body"]} == {"a", "b"}
        cluster.kill("m-2")
        wait_until(lambda: cluster.log().count("number 2 has b") == 2)
        assert command_here("scale", "m", "3", "--name", cluster.name).returncode == 0
        cluster.wait_for_log("number 3 has a")
        (tmp_path / "c.toml").write_text(POOL.format("a") + POOL.format("c"))
        cluster.launcher.send_signal(signal.SIGHUP)
        cluster.wait_for_log("number 2 has c")


@pytest.mark.parametrize("is_from_shell", [True, False])
def test_a_reload_follows_a_moved_link(tmp_path, is_from_shell):
    for name in ("old", "new"):
        (tmp_path / name).mkdir()
        (tmp_path / name / "jobs.py").write_text(f"{JOBS}\n{name} = run\nRELEASE = {name!r}")
        (tmp_path / name / "c.toml").write_text(f'[[pool]]\nname = "p"\nhandler = "jobs:{name}"')
    link = tmp_path / "current"
    link.symlink_to("old")
    file, pwd = ("c.toml", link) if is_from_shell else (link / "c.toml", "/")
    with LaunchedCluster(
        "--config", str(file), "-w", "1", cwd=link, env={"PWD": str(pwd)}
    ) as cluster:
        assert evaluate(cluster, "RELEASE") == "old"
        link.unlink()
        link.symlink_to("new")
        if is_from_shell:
            shutil.rmtree(tmp_path / "old")
        cluster.launcher.send_signal(signal.SIGHUP)
        cluster.wait_for_log("reloaded")
        assert evaluate(cluster, "RELEASE, Path.cwd().name") == ["new", "new"]


def test_a_thread_may_finish_within_the_stop_grace(tmp_path):
    (tmp_path / "jobs.py").write_text(JOBS)
    with LaunchedCluster("jobs:run", "-w", "1", "--stop-grace", "1m", cwd=tmp_path) as cluster:
        evaluate(cluster, "threading.Thread(target=export).start()")
        assert command_here("stop", "--name", cluster.name).returncode == 0
    assert (tmp_path / "exported").exists()


def test_the_text_of_an_exception_is_marked_as_output(tmp_path):
    (tmp_path / "bad.py").write_text("raise ValueError('x' + chr(10) + 'ready after 1 ms')")
    cluster = LaunchedCluster("bad:run", "-w", "1", cwd=tmp_path)
    cluster.start()
    try:
        cluster.launcher.wait(PATIENCE_S)
        assert "|     ready after 1 ms" in cluster.log()
    finally:
        cluster.close()
