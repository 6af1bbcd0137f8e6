"""Real clusters with ``--concurrency``, together with the other options and the commands."""

import shutil
import signal
from pathlib import Path

import pytest

import balancer
from balancer.errors import Unavailable
from tests.support.clients import asker
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster, command_here
from tests.support.clusters.steps import full_status, worker_pids
from tests.support.load import Load
from tests.support.machines.dask_cluster import dask_cluster
from tests.support.processes import is_alive
from tests.support.waiting import PATIENCE_S, Gate, wait_until
from tests.system.concurrency import option_jobs
from tests.system.concurrency.option_steps import EIGHT, JOBS, WAIT, command, hold, running


@pytest.fixture
def gate(tmp_path):
    return Gate(tmp_path / "gate")


def answers(client, numbers):
    """Return the pids that answered. Each request must have needed only one attempt."""
    replies = [client.reply(number) for number in numbers]
    assert {(reply.status, *reply.tried) for reply in replies} == {(200,)}
    return {reply.body for reply in replies}


@pytest.mark.parametrize("options", [(), ("--preload",)], ids=str)
def test_each_worker_takes_so_many_requests_and_so_does_its_replacement(gate, options):
    cluster = LaunchedCluster(WAIT, "-w", "2", *EIGHT, *LONG_TIMEOUTS, *options)
    with cluster, asker(cluster.address) as client:
        cluster.wait_for_workers(2)
        numbers = hold(cluster, client, gate, 16)
        assert ("template has loaded" in cluster.log()) == ("--preload" in options)
        killed = cluster.kill("wait-1")
        cluster.wait_for_log("back after")
        wait_until(lambda: running(cluster) == [(8, 8), (8, 8)])
        gate.open()
        replies = [client.reply(number) for number in numbers]
        assert {reply.status for reply in replies} == {200}
        assert killed not in {reply.body for reply in replies}


def test_workers_on_dask_take_several_requests(tmp_path, gate):
    project = tmp_path / "project"
    project.mkdir()
    shutil.copy(option_jobs.__file__, project)
    with dask_cluster(tmp_path) as dask:
        options = ("--on", dask.on, "-w", "1", *EIGHT, *LONG_TIMEOUTS)
        cluster = LaunchedCluster("option_jobs:wait", *options, cwd=project)
        with cluster, asker(cluster.address) as client:
            cluster.wait_for_workers(1)
            numbers = hold(cluster, client, gate, 8)
            command(cluster, "restart")
            wait_until(lambda: running(cluster) == [(0, 8)], what="the new process is in use")
            gate.open()
            assert client.ask({}).body not in answers(client, numbers)


def test_a_program_sets_it_for_its_own_cluster(gate):
    with balancer.Cluster(WAIT, workers=1, concurrency=3) as cluster:
        futures = [cluster.submit({"until": gate.path}) for _ in range(3)]
        wait_until(lambda: cluster.status()["workers"][0]["running"] == 3)
        gate.open()
        assert len({future.result(PATIENCE_S) for future in futures}) == 1


def test_a_cluster_without_processes_accepts_the_option():
    with balancer.Cluster("workers.demo:echo", workers=0, concurrency=3) as cluster:
        assert cluster.call("x") == "x"


@pytest.mark.parametrize("options", [(), ("--preload",)], ids=str)
def test_a_handler_with_batch_ends_the_start_in_one_line(options):
    cluster = LaunchedCluster(f"{JOBS}:Batched", "-w", "2", *EIGHT, *options)
    cluster.start()
    try:
        assert cluster.launcher.wait(PATIENCE_S) == 2
    finally:
        cluster.close()
    (line,) = [line for line in cluster.log().splitlines() if "batch()" in line]
    assert "cannot use the option 'concurrency'" in line
    assert "restarting" not in cluster.log()


def test_check_refuses_a_handler_with_batch():
    done = command_here("check", f"{JOBS}:Batched", *EIGHT)
    assert done.returncode == 2
    assert "batch()" in done.stdout + done.stderr


def test_a_reload_changes_it_while_the_old_process_finishes_its_requests(tmp_path: Path, gate):
    file = tmp_path / "cluster.toml"

    def configure(handler, concurrency):
        pool = f'name = "a"\nhandler = "{handler}"\nworkers = 1\nconcurrency = {concurrency}'
        file.write_text(f"[[pool]]\n{pool}\n")

    configure(WAIT, 4)
    cluster = LaunchedCluster("--config", str(file), *LONG_TIMEOUTS)
    with cluster, asker(cluster.address) as client:
        old = worker_pids(cluster)["a-1"]
        numbers = hold(cluster, client, gate, 4)
        configure(WAIT, 8)
        cluster.launcher.send_signal(signal.SIGHUP)
        wait_until(lambda: running(cluster) == [(0, 8)])
        gate.open()
        assert answers(client, numbers) == {old}
        cluster.wait_for_log("reloaded:")

        configure(f"{JOBS}:Batched", 8)
        cluster.launcher.send_signal(signal.SIGHUP)
        assert "batch()" in cluster.wait_for_log("reload refused")

        configure(WAIT, 1)
        cluster.launcher.send_signal(signal.SIGHUP)
        wait_until(lambda: running(cluster) == [(None, None)])
        assert client.ask({}).status == 200


def test_a_drained_worker_finishes_all_its_requests(gate):
    cluster = LaunchedCluster(WAIT, "-w", "2", *EIGHT, *LONG_TIMEOUTS)
    with cluster, asker(cluster.address) as client:
        cluster.wait_for_workers(2)
        pids = worker_pids(cluster)
        numbers = hold(cluster, client, gate, 6)
        command(cluster, "drain", "wait-1")
        wait_until(lambda: running(cluster)[0] == (None, None))
        assert answers(client, [client.send({}) for _ in range(8)]) == {pids["wait-2"]}
        gate.open()
        assert answers(client, numbers) == set(pids.values())
        cluster.wait_for_log("drained:")


def test_a_stop_answers_all_requests(gate):
    cluster = LaunchedCluster(WAIT, "-w", "1", *EIGHT, *LONG_TIMEOUTS)
    with cluster, asker(cluster.address) as client:
        numbers = hold(cluster, client, gate, 8)
        cluster.launcher.send_signal(signal.SIGTERM)
        wait_until(lambda: full_status(cluster)["cluster"]["draining"])
        gate.open()
        answers(client, numbers)
        assert cluster.launcher.wait(PATIENCE_S) == 0


def test_recycling_loses_no_request():
    cluster = LaunchedCluster(WAIT, "-w", "1", *EIGHT, "--max-requests", "50", *LONG_TIMEOUTS)
    with cluster, balancer.Client(cluster.address, timeout=PATIENCE_S) as client:
        with Load(lambda _: client.send({"sleep_s": 0.02}, once=True), at_once=8) as load:
            wait_until(lambda: cluster.look()["restarts"].get("recycled", 0) >= 3)
        assert load.endings == {"200": load.sent}
        assert full_status(cluster)["totals"]["failovers"] == 0


def test_a_worker_that_asks_for_its_replacement_finishes_its_other_requests(gate):
    cluster = LaunchedCluster(WAIT, "-w", "1", *EIGHT, *LONG_TIMEOUTS, "--stop-grace", "0.5s")
    with cluster, asker(cluster.address) as client:
        slow = client.send({"until": gate.path, "sleep_s": 2})
        numbers = [slow, client.send({"until": gate.path})]
        wait_until(lambda: running(cluster) == [(2, 8)])
        old = client.ask({"replace": True}).body
        assert client.ask({}).body != old  # the new process does not wait for the old one
        gate.open()
        assert answers(client, numbers) == {old}
        wait_until(lambda: not is_alive(old))


def test_a_spoilt_worker_is_replaced(tmp_path):
    environment = {"SPOILT_FOLDER": str(tmp_path)}
    cluster = LaunchedCluster(WAIT, "-w", "2", *EIGHT, *LONG_TIMEOUTS, env=environment)
    with cluster, balancer.Client(cluster.address, timeout=PATIENCE_S) as client:
        cluster.wait_for_workers(2)
        spoilt = worker_pids(cluster)["wait-1"]
        (tmp_path / str(spoilt)).touch()
        with Load(lambda _: client.send({"sleep_s": 0.01})):
            cluster.wait_for_log("succeeded or were busy: a new process replaces it")
            wait_until(lambda: not is_alive(spoilt))
        assert cluster.worker("wait-2")["restarts"] == 0


def test_only_more_requests_than_all_lanes_can_answer_are_an_overload():
    cluster = LaunchedCluster(WAIT, "-w", "1", *EIGHT)
    with cluster, balancer.Client(cluster.address) as client:

        def send(_):
            return client.send({"sleep_s": 0.2}, timeout=timeout_s)

        timeout_s = PATIENCE_S
        with Load(send, at_once=8, count=40) as load:
            load.wait_for_more(40)
        assert load.endings == {"200": 40}
        assert cluster.look()["workers"][0]["concurrency"] == 8
        assert "overloaded" not in cluster.log()
        timeout_s = 1.0
        with Load(send, at_once=100, rate_per_s=200):
            cluster.wait_for_log("the workers are overloaded")


@pytest.mark.parametrize("order", [("restart",), ("drain", "ticks-1")], ids=str)
def test_an_endless_stream_keeps_an_old_process_only_for_one_deadline(order):
    cluster = LaunchedCluster(f"{JOBS}:ticks", "-w", "1", *EIGHT, "--deadline", "3s")
    with cluster, balancer.Client(cluster.address, timeout=PATIENCE_S) as client:
        chunks = client.stream("for ever", try_timeout=PATIENCE_S / 2)
        old = next(chunks)
        command(cluster, *order)
        with pytest.raises(Unavailable):
            wait_until(lambda: next(chunks) != old)
        cluster.wait_for_log(
            "an old process of ticks-1 has to stop, so its open streams are cut off"
        )
        wait_until(lambda: not is_alive(old))
        assert "this process was already out of service" not in cluster.log()  # it was not killed
