"""drain, ready, restart, kill and scale by command, with requests under way."""

import json
import os
import signal
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager

import pytest

from balancer import Client
from balancer.protocol.control.queries import ask
from balancer.system.text.printable_text import quoted
from tests.support.clients import Record, asker
from tests.support.cluster import LaunchedCluster, command_here
from tests.support.clusters.cluster_processes import children_of
from tests.support.load import Load
from tests.support.processes import is_alive, python_path
from tests.support.waiting import PATIENCE_S, wait_until

JOBS = ("tests.support.handlers.jobs:work", "--try-timeout", "200s", "--deadline", "300s")


@pytest.fixture(scope="module")
def started() -> Iterator[LaunchedCluster]:
    with LaunchedCluster(*JOBS, "-w", "2") as cluster:
        yield cluster


@pytest.fixture
def shared(started: LaunchedCluster) -> LaunchedCluster:
    """One that others have steered before: its two workers are back in rotation, and nobody else
    is there."""
    ask(started.name, "scale", pool="work", workers=2)
    for worker in started.look()["workers"]:
        if worker["state"] in ("draining", "drained"):
            ask(started.name, "ready", worker=worker["name"])
    started.wait_for_workers(2)
    wait_until(lambda: worker_names(started) == ["work-1", "work-2"])
    wait_until(lambda: pids_of_workers(started) == pids_shown(started))
    return started


def command(cluster: LaunchedCluster, *words: str) -> subprocess.CompletedProcess[str]:
    return command_here(*words, "--name", cluster.name)


def do(cluster: LaunchedCluster, *words: str) -> str:
    done = command(cluster, *words)
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout.rstrip("\n")


def state(cluster: LaunchedCluster, name: str) -> str:
    return str(cluster.worker(name)["state"])


def worker_names(cluster: LaunchedCluster) -> list[str]:
    return [worker["name"] for worker in cluster.look()["workers"]]


@contextmanager
def under_load(cluster):
    """Send requests from before the block until after it. All must be answered."""
    with (
        Client(cluster.address, timeout=PATIENCE_S) as client,
        Load(lambda _: client.send({"sleep_s": 0.02})) as load,
    ):
        load.wait_for_more(8)
        yield load
        load.wait_for_more(8)
    assert load.endings == {"200": load.sent}


@contextmanager
def holding(cluster, folder, workers):
    """Keep so many workers in a request. Yield a list that gets the replies after the block."""
    record, release, replies = Record(folder / "runs"), folder / "release", []
    with asker(cluster.address) as client:
        job = {"until": str(release), "record": record.path}
        numbers = [client.send(job) for _ in range(workers)]
        try:
            record.wait_for_runs(workers)
            yield replies
        finally:
            release.touch()
        replies += map(client.reply, numbers)
    assert {reply.status for reply in replies} == {200}


# --- drain and ready ------------------------------------------------------------------------------


def test_a_drained_worker_finishes_takes_nothing_new_and_stops(shared, tmp_path):
    logged = len(shared.log())
    with holding(shared, tmp_path, 1) as replies, Client(shared.address) as client:
        name = shared.wait_for_holder()["name"]
        pid = shared.worker(name)["pid"]
        assert "finishes its current request" in do(shared, "drain", name)
        assert state(shared, name) == "draining"
        assert pid not in {client.call({})["pid"] for _ in range(4)}
    assert replies[0].body["pid"] == pid
    wait_until(lambda: state(shared, name) == "drained")
    wait_until(lambda: not is_alive(pid))
    assert shared.worker(name)["why"] == "drained by hand"
    line = f"{name}      drained: finished its last request and exited"
    wait_until(lambda: line in shared.log()[logged:], what=line)


def test_to_drain_twice_changes_nothing_and_ready_brings_it_back(shared):
    do(shared, "drain", "work-1")
    wait_until(lambda: state(shared, "work-1") == "drained")
    done = json.loads(do(shared, "drain", "work-1", "--json"))
    assert done == {
        "did": "work-1 is drained already: 'ready work-1' brings it back",
        "changed": False,
    }
    assert do(shared, "ready", "work-1") == "work-1 is starting"
    shared.wait_for_workers(2)
    assert "already" in do(shared, "ready", "work-1")


def test_a_drained_worker_stays_drained_after_other_deaths_and_a_reload():
    with LaunchedCluster(*JOBS, "-w", "2") as cluster:
        cluster.wait_for_workers(2)
        do(cluster, "drain", "work-1")
        wait_until(lambda: state(cluster, "work-1") == "drained")
        cluster.kill("work-2")
        os.kill(cluster.look()["cluster"]["balancer_pid"], signal.SIGKILL)
        wait_until(lambda: cluster.look()["cluster"]["balancer_restarts"] == 1)
        wait_until(lambda: state(cluster, "work-2") == "idle")
        assert state(cluster, "work-1") == "drained"
        os.kill(cluster.launcher.pid, signal.SIGHUP)
        cluster.wait_for_log("reloaded:")
        assert state(cluster, "work-1") == "drained"
        do(cluster, "ready", "work-1")
        cluster.wait_for_workers(2)


def test_a_rolling_restart_skips_a_worker_that_is_drained_meanwhile(shared):
    before = {worker["name"]: worker["pid"] for worker in shared.look()["workers"]}
    ask(shared.name, "restart")
    assert ask(shared.name, "drain", worker="work-2")["changed"]
    wait_until(lambda: shared.worker("work-1")["pid"] not in (None, before["work-1"]))
    wait_until(lambda: not is_alive(before["work-1"]) and not is_alive(before["work-2"]))
    wait_until(lambda: state(shared, "work-2") == "drained")
    now = shared.worker("work-1")["pid"]
    ask(shared.name, "restart")  # the turns go on
    wait_until(lambda: shared.worker("work-1")["pid"] not in (None, now))
    assert state(shared, "work-2") == "drained"


def test_with_all_workers_drained_a_request_gets_a_503(shared):
    for name in ("work-1", "work-2"):
        do(shared, "drain", name)
        wait_until(lambda name=name: state(shared, name) == "drained")
    with Client(shared.address) as client:
        reply = client.send({})
    assert (reply.status, reply.reason) == (503, "no_workers")


# --- restart, kill and scale ----------------------------------------------------------------------


def test_a_restart_under_load_loses_nothing(shared):
    before = {worker["pid"] for worker in shared.look()["workers"]}
    failovers = shared.look()["totals"]["failovers"]
    with under_load(shared):
        assert do(shared, "restart") == "2 workers to be replaced, one at a time in each pool"
        wait_until(lambda: not before & pids_shown(shared))
        wait_until(lambda: not any(map(is_alive, before)))
    assert shared.look()["totals"]["failovers"] == failovers


def test_one_worker_can_be_restarted_and_the_others_stay(shared):
    before = {worker["name"]: worker["pid"] for worker in shared.look()["workers"]}
    do(shared, "restart", "work-2")
    wait_until(lambda: shared.worker("work-2")["pid"] not in (None, before["work-2"]))
    assert shared.worker("work-1")["pid"] == before["work-1"]


def test_a_killed_worker_costs_no_request_and_comes_back(shared):
    pid, restarts = shared.worker("work-1")["pid"], shared.worker("work-1")["restarts"]
    by_hand = shared.look()["restarts"].get("by_hand", 0)
    with under_load(shared):
        assert do(shared, "kill", "work-1") == f"work-1 (pid {pid}) is killed"
        wait_until(lambda: shared.worker("work-1")["pid"] not in (None, pid))
    worker = shared.worker("work-1")
    assert (worker["last_death"], worker["restarts"]) == ("killed by hand", restarts + 1)
    assert shared.look()["restarts"]["by_hand"] == by_hand + 1


def test_a_pool_grows_and_shrinks_under_load(shared):
    with under_load(shared) as load:
        assert do(shared, "scale", "work", "4") == "pool work goes from 2 to 4 workers"
        shared.wait_for_workers(4)
        load.wait_for_more(8)
        assert "already" in do(shared, "scale", "work", "4")
        do(shared, "scale", "work", "1")
        wait_until(lambda: worker_names(shared) == ["work-1"])
        do(shared, "scale", "work", "2")
        shared.wait_for_workers(2)


def test_a_slot_that_is_still_leaving_is_filled_again(shared, tmp_path):
    """Scaled down and up again while the last request of its worker goes on."""
    pid = shared.worker("work-2")["pid"]
    with holding(shared, tmp_path, 2):
        do(shared, "scale", "work", "1")
        do(shared, "scale", "work", "2")
    wait_until(lambda: shared.worker("work-2")["pid"] not in (None, pid))
    shared.wait_for_workers(2)


def test_signals_add_and_remove_one_worker(shared):
    os.kill(shared.launcher.pid, signal.SIGTTIN)
    shared.wait_for_workers(3)
    for left in (2, 1):
        os.kill(shared.launcher.pid, signal.SIGTTOU)
        wait_until(lambda left=left: len(worker_names(shared)) == left)
    os.kill(shared.launcher.pid, signal.SIGTTOU)
    shared.wait_for_log("not scaled: cannot scale to 0 workers")


# --- one order upon another -----------------------------------------------------------------------


def pids_of_workers(cluster: LaunchedCluster) -> set[int]:
    return set(children_of(cluster.launcher.pid, "balancer.worker"))


def test_restarting_a_worker_that_is_starting_leaves_no_extra_process(shared):
    ask(shared.name, "scale", pool="work", workers=3)
    ask(shared.name, "restart", worker="work-3")
    ask(shared.name, "restart")
    shared.wait_for_workers(3)
    known = {worker["pid"] for worker in shared.look()["workers"]}
    wait_until(lambda: pids_of_workers(shared) == pids_shown(shared))
    assert len(known) == 3


def pids_shown(cluster: LaunchedCluster) -> set[int]:
    return {worker["pid"] for worker in cluster.look()["workers"]}


def test_a_worker_that_is_starting_can_be_drained(shared):
    ask(shared.name, "drain", worker="work-1")
    wait_until(lambda: state(shared, "work-1") == "drained")
    assert ask(shared.name, "ready", worker="work-1")["changed"]
    assert ask(shared.name, "drain", worker="work-1")["changed"]
    wait_until(lambda: len(pids_of_workers(shared)) == 1)
    wait_until(lambda: state(shared, "work-1") == "drained")


def test_the_last_of_several_scale_commands_sets_the_size_of_the_pool(shared, tmp_path):
    """Whoever is leaving meanwhile."""
    with holding(shared, tmp_path, 2):
        for size in (1, 2, 1):
            ask(shared.name, "scale", pool="work", workers=size)
        assert "is being removed" in ask(shared.name, "kill", worker="work-2")["error"]
        assert "leaves its pool" in shared.worker("work-2")["why"]
    wait_until(lambda: worker_names(shared) == ["work-1"])
    wait_until(lambda: len(pids_of_workers(shared)) == 1)


def test_a_draining_worker_can_be_killed(shared, tmp_path):
    with holding(shared, tmp_path, 1) as replies:
        name = shared.wait_for_holder()["name"]
        pid = shared.worker(name)["pid"]
        ask(shared.name, "drain", worker=name)
        assert ask(shared.name, "kill", worker=name)["did"] == f"{name} (pid {pid}) is killed"
        wait_until(lambda: state(shared, name) == "drained")
    assert replies[0].tried == [(name, "died")]


def test_a_worker_is_restarted_after_each_of_many_kill_commands(shared):
    restarts = shared.worker("work-1")["restarts"]
    for _ in range(8):
        wait_until(lambda: ask(shared.name, "kill", worker="work-1")["changed"])
    wait_until(lambda: shared.worker("work-1")["restarts"] == restarts + 8)
    shared.wait_for_workers(2)


def test_a_stopped_reload_marks_a_slot_that_it_never_started_as_failed(tmp_path):
    """The new handler can be imported, but not be set up."""
    job = tmp_path / "job.py"
    job.write_text("class Job:\n    def __call__(self, request): return request\n")
    config = tmp_path / "cluster.toml"
    config.write_text('[[pool]]\nname = "p"\nhandler = "job:Job"\nworkers = 2\n')
    with LaunchedCluster(
        "--config", str(config), env={"PYTHONPATH": python_path(tmp_path)}
    ) as cluster:
        cluster.wait_for_workers(2)
        job.write_text(job.read_text() + "    def setup(self): 1 / 0\n")
        config.write_text(config.read_text().replace("workers = 2", "workers = 3"))
        os.kill(cluster.launcher.pid, signal.SIGHUP)
        cluster.wait_for_log("reload stopped at")
        states = {worker["name"]: worker["state"] for worker in cluster.look()["workers"]}
        assert states == {"p-1": "idle", "p-2": "idle", "p-3": "failed"}
        assert "not started" in cluster.worker("p-3")["why"]
        job.write_text("class Job:\n    def __call__(self, request): return request\n")
        do(cluster, "ready", "p-3")
        cluster.wait_for_workers(3)


def test_a_drained_worker_returns_with_the_current_configuration(tmp_path):
    (tmp_path / "jobs.py").write_text(
        'def old(request): return "old"\ndef new(request): return "new"\n'
    )
    config = tmp_path / "cluster.toml"
    config.write_text('[[pool]]\nname = "p"\nhandler = "jobs:old"\nworkers = 2\n')
    with (
        LaunchedCluster(
            "--config", str(config), env={"PYTHONPATH": python_path(tmp_path)}
        ) as cluster,
        Client(cluster.address) as client,
    ):
        cluster.wait_for_workers(2)
        do(cluster, "drain", "p-1")
        config.write_text(config.read_text().replace("old", "new"))
        os.kill(cluster.launcher.pid, signal.SIGHUP)
        cluster.wait_for_log("follow the new configuration")
        do(cluster, "ready", "p-1")
        cluster.wait_for_workers(2)
        do(cluster, "drain", "p-2")
        wait_until(lambda: state(cluster, "p-2") == "drained")
        assert client.send("who?").worker == "p-1"
        assert client.call("who?") == "new"


# --- what cannot be done --------------------------------------------------------------------------


IMPOSSIBLE = {
    ("drain", "work-9"): "there is no worker 'work-9'; the workers are: work-1, work-2",
    ("kill", "nobody"): "there is no worker 'nobody'; the workers are: work-1, work-2",
    ("scale", "a b" * 900, "2"): f"there is no pool {quoted('a b' * 900)}; the pools are: work",
    ("scale", "fast", "2"): "there is no pool 'fast'; the pools are: work",
    ("scale", "work", "0"): "cannot scale to 0 workers: this pool can have 1 to 4096",
    ("scale", "work", "5000"): "cannot scale to 5000 workers: this pool can have 1 to 4096",
}


def test_an_impossible_command_is_refused_with_the_alternatives(shared):
    for words, complaint in IMPOSSIBLE.items():
        done = command(shared, *words)
        assert (done.returncode, done.stdout) == (1, "")
        assert done.stderr == f"run_cluster.py: error: {complaint}\n"
        done = command(shared, *words, "--json")
        assert (done.returncode, json.loads(done.stdout)["error"]) == (1, complaint)


def test_commands_are_refused_while_the_cluster_stops(tmp_path):
    with (
        LaunchedCluster(*JOBS, "-w", "1", "--drain-timeout", "200s") as cluster,
        holding(cluster, tmp_path, 1),
    ):
        ask(cluster.name, "stop")
        for op in ("drain", "ready", "restart", "kill"):
            assert ask(cluster.name, op, worker="work-1")["error"] == "the cluster is stopping"
        refusal = ask(cluster.name, "scale", pool="work", workers=3)
        assert refusal["error"] == "the cluster is stopping"


def test_malformed_commands_get_a_reply_and_change_no_worker(shared):
    before = shared.look()["workers"]
    for fields in ({}, {"worker": 7}, {"worker": None}, {"worker": ["work-1"]}):
        assert "not know the command 'drain'" in ask(shared.name, "drain", **fields)["error"]
    assert "not know the command 'restart'" in ask(shared.name, "restart", worker=7)["error"]
    assert "error" in ask(shared.name, "scale", pool="work", workers=True)
    long = ask(shared.name, "x" * 5000)["error"]
    assert len(long) < 200
    for odd in ({"pool": "work"}, {"pool": "work", "workers": "4"}, {"workers": 4}):
        assert "not know the command 'scale'" in ask(shared.name, "scale", **odd)["error"]
    for last in (-1, 1 << 70, "x", None, 0):
        assert "requests" in ask(shared.name, "trace", last=last, troubled="maybe")
    assert "requests" in ask(shared.name, "trace", request="\ud800")
    assert [worker["pid"] for worker in shared.look()["workers"]] == [w["pid"] for w in before]


def test_commands_for_workers_are_refused_for_an_endpoint(tmp_path):
    file = tmp_path / "far.toml"
    far = f'[[pool]]\nname = "far"\nendpoints = ["ipc://{tmp_path}/nobody"]\n'
    file.write_text('[[pool]]\nhandler = "workers.demo:echo"\nworkers = 1\n' + far)
    with LaunchedCluster("--config", str(file)) as cluster:
        for op in ("drain", "kill", "restart", "ready"):
            error = ask(cluster.name, op, worker="far-1")["error"]
            assert error == "far-1 is a remote worker: stop it where it was started"
        wait_until(lambda: cluster.worker("far-1")["why"] == "no process listens at its address")
        assert "a pool of endpoints" in ask(cluster.name, "scale", pool="far", workers=2)["error"]
