"""drain, ready, restart, kill and scale by command, with requests under way."""

import json
import os
import signal
import subprocess
import threading
from collections.abc import Iterator
from pathlib import Path

import pytest

from balancer import Client
from balancer.control.queries import ask
from tests.chaos.processes import children_of
from tests.support.cluster import Cluster, command_here
from tests.support.processes import is_alive
from tests.support.waiting import wait_until


@pytest.fixture
def cluster() -> Iterator[Cluster]:
    """For whoever ends it, or counts on what has happened in it."""
    with Cluster("workers.demo:slow", "-w", "2") as cluster:
        cluster.wait_for_workers(2)
        yield cluster


@pytest.fixture(scope="module")
def started() -> Iterator[Cluster]:
    with Cluster("workers.demo:slow", "-w", "2") as cluster:
        yield cluster


@pytest.fixture
def shared(started: Cluster) -> Cluster:
    """One that others have steered before: its two workers are back in rotation, and nobody else
    is there."""
    ask(started.name, "scale", pool="slow", workers=2)
    for worker in started.look()["workers"]:
        if worker["state"] in ("draining", "drained"):
            ask(started.name, "ready", worker=worker["name"])
    started.wait_for_workers(2)
    wait_until(lambda: worker_names(started) == ["slow-1", "slow-2"])
    wait_until(lambda: pids_of_workers(started) == pids_shown(started))
    return started


def command(cluster: Cluster, *words: str) -> subprocess.CompletedProcess[str]:
    return command_here(*words, "--name", cluster.name)


def do(cluster: Cluster, *words: str) -> str:
    done = command(cluster, *words)
    assert (done.returncode, done.stderr) == (0, "")
    return done.stdout.rstrip("\n")


def state(cluster: Cluster, name: str) -> str:
    return str(cluster.worker(name)["state"])


def worker_names(cluster: Cluster) -> list[str]:
    return [worker["name"] for worker in cluster.look()["workers"]]


class Load:
    """Requests of some sleep without end, four at a time; ``stop`` gives how each ended."""

    def __init__(self, address: str, sleep_s: float = 0.02) -> None:
        self._sleep_s = sleep_s
        self._client = Client(address, timeout=20)
        self._is_over = threading.Event()
        self._statuses: list[int] = []
        self._threads = [threading.Thread(target=self._ask) for _ in range(4)]
        for thread in self._threads:
            thread.start()

    def _ask(self) -> None:
        while not self._is_over.is_set():
            self._statuses.append(self._client.send(self._sleep_s).status)

    def __len__(self) -> int:
        return len(self._statuses)

    def stop(self) -> list[int]:
        self._is_over.set()
        for thread in self._threads:
            thread.join()
        self._client.close()
        return self._statuses


def under_load(cluster: Cluster, load: Load) -> None:
    """Wait until some more requests were answered."""
    goal = len(load) + 8
    wait_until(lambda: len(load) >= goal)


# --- drain and ready ------------------------------------------------------------------------------


def test_a_drained_worker_finishes_takes_nothing_new_and_stops(cluster: Cluster) -> None:
    with Client(cluster.address) as client:
        answer: list[object] = []
        # Long enough for three commands on a machine with much else to do.
        asker = threading.Thread(target=lambda: answer.append(client.call(4.0)))
        asker.start()
        name = cluster.wait_for_holder()["name"]
        pid = cluster.worker(name)["pid"]
        assert "finishes its current request" in do(cluster, "drain", name)
        assert state(cluster, name) == "draining"
        others = {client.call(0.001)["pid"] for _ in range(4)}
        assert pid not in others
        asker.join()
        assert answer == [{"slept_s": 4.0, "pid": pid}]
    wait_until(lambda: state(cluster, name) == "drained")
    wait_until(lambda: not is_alive(pid))
    assert cluster.worker(name)["why"] == "drained by hand"
    cluster.wait_for_log(f"{name}      drained: finished its last request and exited")


def test_to_drain_twice_changes_nothing_and_ready_brings_it_back(shared: Cluster) -> None:
    do(shared, "drain", "slow-1")
    done = json.loads(do(shared, "drain", "slow-1", "--json"))
    assert done == {
        "did": "slow-1 is drained already: 'ready slow-1' brings it back",
        "changed": False,
    }
    assert do(shared, "ready", "slow-1") == "slow-1 is starting"
    shared.wait_for_workers(2)
    assert "already" in do(shared, "ready", "slow-1")


def test_what_is_drained_stays_so_when_others_die_the_balancer_too(cluster: Cluster) -> None:
    do(cluster, "drain", "slow-1")
    wait_until(lambda: state(cluster, "slow-1") == "drained")
    cluster.kill("slow-2")
    os.kill(cluster.look()["cluster"]["balancer_pid"], signal.SIGKILL)
    wait_until(lambda: cluster.look()["cluster"]["balancer_restarts"] == 1)
    wait_until(lambda: state(cluster, "slow-2") == "idle")
    assert state(cluster, "slow-1") == "drained"
    os.kill(cluster.launcher.pid, signal.SIGHUP)
    cluster.wait_for_log("reloaded:")
    assert state(cluster, "slow-1") == "drained"
    do(cluster, "ready", "slow-1")
    cluster.wait_for_workers(2)


def test_what_is_drained_while_a_restart_goes_round_is_passed_over(shared: Cluster) -> None:
    before = {worker["name"]: worker["pid"] for worker in shared.look()["workers"]}
    ask(shared.name, "restart")
    assert ask(shared.name, "drain", worker="slow-2")["changed"]
    wait_until(lambda: shared.worker("slow-1")["pid"] not in (None, before["slow-1"]))
    wait_until(lambda: not is_alive(before["slow-1"]) and not is_alive(before["slow-2"]))
    wait_until(lambda: state(shared, "slow-2") == "drained")
    now = shared.worker("slow-1")["pid"]
    ask(shared.name, "restart")  # the turns go on
    wait_until(lambda: shared.worker("slow-1")["pid"] not in (None, now))
    assert state(shared, "slow-2") == "drained"


def test_with_everybody_drained_there_is_an_honest_503(shared: Cluster) -> None:
    for name in ("slow-1", "slow-2"):
        do(shared, "drain", name)
    with Client(shared.address) as client:
        reply = client.send(0.001)
    assert (reply.status, reply.reason) == (503, "no_workers")


# --- restart, kill and scale ----------------------------------------------------------------------


def test_a_restart_under_load_loses_nothing(shared: Cluster) -> None:
    before = {worker["pid"] for worker in shared.look()["workers"]}
    failovers = shared.look()["totals"]["failovers"]
    load = Load(shared.address)
    assert do(shared, "restart") == "2 workers to be replaced, one at a time in each pool"
    wait_until(lambda: not before & {worker["pid"] for worker in shared.look()["workers"]})
    wait_until(lambda: not any(map(is_alive, before)))
    under_load(shared, load)
    assert set(load.stop()) == {200}
    assert shared.look()["totals"]["failovers"] == failovers


def test_one_worker_can_be_restarted_and_the_others_stay(shared: Cluster) -> None:
    before = {worker["name"]: worker["pid"] for worker in shared.look()["workers"]}
    do(shared, "restart", "slow-2")
    wait_until(lambda: shared.worker("slow-2")["pid"] not in (None, before["slow-2"]))
    assert shared.worker("slow-1")["pid"] == before["slow-1"]


def test_a_restart_whose_new_process_cannot_start_leaves_the_old_ones(tmp_path: Path) -> None:
    release = tmp_path / "brittle.py"
    release.write_text("import os\ndef handle(request): return os.getpid()\n")
    with Cluster("brittle:handle", "-w", "2", env={"PYTHONPATH": str(tmp_path)}) as cluster:
        cluster.wait_for_workers(2)
        before = {worker["pid"] for worker in cluster.look()["workers"]}
        release.write_text("raise ValueError('broken release')\n")
        do(cluster, "restart")
        cluster.wait_for_log("cannot be restarted (ValueError: broken release); the remaining")
        assert {worker["pid"] for worker in cluster.look()["workers"]} == before
        with Client(cluster.address) as client:
            assert client.call("x") in before


def test_a_killed_worker_costs_no_request_and_comes_back(shared: Cluster) -> None:
    load = Load(shared.address)
    under_load(shared, load)
    pid, restarts = shared.worker("slow-1")["pid"], shared.worker("slow-1")["restarts"]
    by_hand = shared.look()["restarts"].get("by_hand", 0)
    assert do(shared, "kill", "slow-1") == f"slow-1 (pid {pid}) is killed"
    wait_until(lambda: shared.worker("slow-1")["pid"] not in (None, pid))
    under_load(shared, load)
    assert set(load.stop()) == {200}
    worker = shared.worker("slow-1")
    assert (worker["last_death"], worker["restarts"]) == ("killed by hand", restarts + 1)
    assert shared.look()["restarts"]["by_hand"] == by_hand + 1


def test_a_pool_grows_and_shrinks_under_load(shared: Cluster) -> None:
    load = Load(shared.address)
    assert do(shared, "scale", "slow", "4") == "pool slow goes from 2 to 4 workers"
    shared.wait_for_workers(4)
    under_load(shared, load)
    assert "already" in do(shared, "scale", "slow", "4")
    do(shared, "scale", "slow", "1")
    wait_until(lambda: worker_names(shared) == ["slow-1"])
    do(shared, "scale", "slow", "2")
    shared.wait_for_workers(2)
    under_load(shared, load)
    assert set(load.stop()) == {200}


def test_a_slot_that_is_still_leaving_is_filled_again(shared: Cluster) -> None:
    """Scaled down and up again while the last request of its worker goes on."""
    with Client(shared.address) as client:
        askers = [threading.Thread(target=client.call, args=(1.0,)) for _ in range(2)]
        for asker in askers:
            asker.start()
        wait_until(lambda: all(w["state"] == "busy" for w in shared.look()["workers"]))
        pid = shared.worker("slow-2")["pid"]
        do(shared, "scale", "slow", "1")
        do(shared, "scale", "slow", "2")
        for asker in askers:
            asker.join()
    wait_until(lambda: shared.worker("slow-2")["pid"] not in (None, pid))
    shared.wait_for_workers(2)


def test_signals_add_and_remove_one_worker(shared: Cluster) -> None:
    os.kill(shared.launcher.pid, signal.SIGTTIN)
    shared.wait_for_workers(3)
    for left in (2, 1):
        os.kill(shared.launcher.pid, signal.SIGTTOU)
        wait_until(lambda left=left: len(worker_names(shared)) == left)  # type: ignore[misc]
    os.kill(shared.launcher.pid, signal.SIGTTOU)
    shared.wait_for_log("not scaled: 0 workers are not possible: 1 to 4096 are")


# --- one order upon another -----------------------------------------------------------------------


def pids_of_workers(cluster: Cluster) -> set[int]:
    return set(children_of(cluster.launcher.pid, "balancer.worker"))


def test_to_restart_what_is_just_starting_starts_it_once(shared: Cluster) -> None:
    ask(shared.name, "scale", pool="slow", workers=3)
    ask(shared.name, "restart", worker="slow-3")
    ask(shared.name, "restart")
    shared.wait_for_workers(3)
    known = {worker["pid"] for worker in shared.look()["workers"]}
    wait_until(lambda: pids_of_workers(shared) == pids_shown(shared))
    assert len(known) == 3


def pids_shown(cluster: Cluster) -> set[int]:
    return {worker["pid"] for worker in cluster.look()["workers"]}


def test_to_drain_what_is_just_starting_drains_it(shared: Cluster) -> None:
    ask(shared.name, "drain", worker="slow-1")
    wait_until(lambda: state(shared, "slow-1") == "drained")
    assert ask(shared.name, "ready", worker="slow-1")["changed"]
    assert ask(shared.name, "drain", worker="slow-1")["changed"]
    wait_until(lambda: len(pids_of_workers(shared)) == 1)
    wait_until(lambda: state(shared, "slow-1") == "drained")


def test_the_last_word_on_the_size_of_a_pool_holds(shared: Cluster) -> None:
    """Whoever is leaving meanwhile."""
    with Client(shared.address) as client:
        askers = [threading.Thread(target=client.call, args=(2.0,)) for _ in range(2)]
        for asker in askers:
            asker.start()
        wait_until(lambda: all(w["state"] == "busy" for w in shared.look()["workers"]))
        for size in (1, 2, 1):
            ask(shared.name, "scale", pool="slow", workers=size)
        assert "is leaving its pool" in ask(shared.name, "kill", worker="slow-2")["error"]
        assert "leaves its pool" in shared.worker("slow-2")["why"]
        for asker in askers:
            asker.join()
    wait_until(lambda: worker_names(shared) == ["slow-1"])
    wait_until(lambda: len(pids_of_workers(shared)) == 1)


def test_a_draining_worker_can_be_killed(cluster: Cluster) -> None:
    with Client(cluster.address) as client:
        asker = threading.Thread(target=client.send, args=(5.0,))
        asker.start()
        name = cluster.wait_for_holder()["name"]
        pid = cluster.worker(name)["pid"]
        ask(cluster.name, "drain", worker=name)
        assert ask(cluster.name, "kill", worker=name)["did"] == f"{name} (pid {pid}) is killed"
        wait_until(lambda: state(cluster, name) == "drained")
        cluster.wait_for_holder(but=name)
        cluster.launcher.send_signal(signal.SIGKILL)
        client.close()
        asker.join()


def test_who_is_killed_by_hand_again_and_again_is_started_again_and_again(
    shared: Cluster,
) -> None:
    restarts = shared.worker("slow-1")["restarts"]
    for _ in range(8):
        wait_until(lambda: ask(shared.name, "kill", worker="slow-1")["changed"])
    shared.wait_for_workers(2)
    assert shared.worker("slow-1")["restarts"] == restarts + 8


def test_a_reload_that_stops_leaves_nobody_who_starts_for_ever(tmp_path: Path) -> None:
    """The new handler can be imported, but not be set up."""
    job = tmp_path / "job.py"
    job.write_text("class Job:\n    def __call__(self, request): return request\n")
    config = tmp_path / "cluster.toml"
    config.write_text('[[pool]]\nname = "p"\nhandler = "job:Job"\nworkers = 2\n')
    with Cluster("--config", str(config), env={"PYTHONPATH": str(tmp_path)}) as cluster:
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


def test_who_is_brought_back_runs_what_is_configured_by_now(tmp_path: Path) -> None:
    (tmp_path / "jobs.py").write_text(
        'def old(request): return "old"\ndef new(request): return "new"\n'
    )
    config = tmp_path / "cluster.toml"
    config.write_text('[[pool]]\nname = "p"\nhandler = "jobs:old"\nworkers = 2\n')
    with (
        Cluster("--config", str(config), env={"PYTHONPATH": str(tmp_path)}) as cluster,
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
        assert client.send("who?").worker == "p-1"
        assert client.call("who?") == "new"


# --- what cannot be done --------------------------------------------------------------------------


IMPOSSIBLE = {
    ("drain", "slow-9"): "there is no worker 'slow-9' here, but slow-1, slow-2",
    ("kill", "nobody"): "there is no worker 'nobody' here, but slow-1, slow-2",
    ("scale", "fast", "2"): "there is no pool 'fast' of ours here, but slow",
    ("scale", "slow", "0"): "0 workers are not possible: 1 to 4096 are",
    ("scale", "slow", "5000"): "5000 workers are not possible: 1 to 4096 are",
}


def test_the_impossible_is_refused_with_what_is_possible(shared: Cluster) -> None:
    for words, complaint in IMPOSSIBLE.items():
        done = command(shared, *words)
        assert (done.returncode, done.stdout) == (1, "")
        assert done.stderr == f"run_cluster.py: error: {complaint}\n"
        done = command(shared, *words, "--json")
        assert (done.returncode, json.loads(done.stdout)["error"]) == (1, complaint)


def test_nothing_is_steered_once_the_cluster_stops(cluster: Cluster) -> None:
    with Client(cluster.address) as client:
        asker = threading.Thread(target=client.call, args=(1.0,))
        asker.start()
        cluster.wait_for_holder()
        ask(cluster.name, "stop")
        for op in ("drain", "ready", "restart", "kill"):
            assert ask(cluster.name, op, worker="slow-1")["error"] == "the cluster is stopping"
        assert ask(cluster.name, "scale", pool="slow", workers=3)["error"] == (
            "the cluster is stopping"
        )
        asker.join()


def test_questions_that_make_no_sense_are_answered_and_hurt_nobody(shared: Cluster) -> None:
    before = shared.look()["workers"]
    for fields in ({}, {"worker": 7}, {"worker": None}, {"worker": ["slow-1"]}):
        assert "does not know 'drain'" in ask(shared.name, "drain", **fields)["error"]
    assert "does not know 'restart'" in ask(shared.name, "restart", worker=7)["error"]
    assert "error" in ask(shared.name, "scale", pool="slow", workers=True)
    long = ask(shared.name, "x" * 5000)["error"]
    assert len(long) < 200
    for odd in ({"pool": "slow"}, {"pool": "slow", "workers": "4"}, {"workers": 4}):
        assert "does not know 'scale'" in ask(shared.name, "scale", **odd)["error"]
    for last in (-1, 1 << 70, "x", None, 0):
        assert "requests" in ask(shared.name, "trace", last=last, troubled="maybe")
    assert "requests" in ask(shared.name, "trace", request="\ud800")
    assert [worker["pid"] for worker in shared.look()["workers"]] == [w["pid"] for w in before]


def test_an_endpoint_is_not_ours_to_steer(tmp_path: Path) -> None:
    file = tmp_path / "far.toml"
    far = '[[pool]]\nname = "far"\nendpoints = ["ipc:///tmp/nobody-there"]\n'
    file.write_text('[[pool]]\nhandler = "workers.demo:echo"\nworkers = 1\n' + far)
    with Cluster("--config", str(file)) as cluster:
        for op in ("drain", "kill", "restart", "ready"):
            error = ask(cluster.name, op, worker="far-1")["error"]
            assert error == "far-1 is an endpoint: stop it where it was started"
        assert cluster.worker("far-1")["why"] == "no process listens at its address"
        assert "a pool of endpoints" in ask(cluster.name, "scale", pool="far", workers=2)["error"]
