"""``--stop-first``: a worker that holds a GPU, a port or a lock can be replaced."""

import signal
from contextlib import contextmanager

import pytest

from tests.support.clients import asker
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster, command_here
from tests.support.clusters.steps import hang, wait_until_all, worker_pids
from tests.support.load import Load, plain_sender
from tests.support.waiting import wait_until


@contextmanager
def exclusive(folder, *options, workers=2):
    arguments = (
        "tests.system.models.exclusive:Exclusive",
        "-w",
        str(workers),
        *LONG_TIMEOUTS,
        *options,
    )
    with LaunchedCluster(*arguments, env={"FOLDER": str(folder)}) as cluster:
        cluster.wait_for_workers(workers)
        yield cluster


@contextmanager
def steady_load(cluster):
    with plain_sender(cluster.address) as ask, Load(lambda _: ask({"sleep_s": 0.005})) as load:
        yield load
        load.wait_for_more(8)
    assert load.endings == {"200": load.sent}


def restart(cluster):
    return command_here("restart", "--wait", "--name", cluster.name)


def kill(cluster, worker):
    return command_here("kill", worker, "--name", cluster.name).stdout.endswith("is killed\n")


@pytest.mark.gate_takes_every(2)
@pytest.mark.short_limit
@pytest.mark.parametrize("options", [(), ("--concurrency", "2"), ("--preload",)])
def test_restarts_recycling_a_hang_and_a_kill_lose_no_request(tmp_path, record, options):
    options = ("--max-requests", "100", "--try-timeout", "3s", *options)
    with (
        exclusive(tmp_path, "--stop-first", *options) as cluster,
        steady_load(cluster),
        asker(cluster.address) as client,
    ):
        for _ in range(5):
            assert restart(cluster).returncode == 0
        cluster.wait_for_log("): served ")
        assert hang(client, record).status == 200
        cluster.wait_for_log("its stack follows")
        wait_until(lambda: kill(cluster, "Exclusive-1"))
        cluster.wait_for_log("killed by hand")
        cluster.launcher.send_signal(signal.SIGHUP)
        cluster.wait_for_log("reloaded: ")
    assert not (tmp_path / "taken").exists()


def test_requests_wait_while_the_only_worker_is_replaced(tmp_path):
    with exclusive(tmp_path, "--stop-first", workers=1) as cluster, steady_load(cluster):
        before = worker_pids(cluster)
        assert restart(cluster).returncode == 0
        line = cluster.wait_for_log("replaced after")
        assert f"old pid {before['Exclusive-1']}): restart" in line


def test_the_old_process_finishes_its_request_and_the_status_says_so(tmp_path, gate):
    with (
        exclusive(tmp_path, "--stop-first", workers=1) as cluster,
        asker(cluster.address) as client,
    ):
        number = client.send({"until": gate.path})
        old = cluster.wait_for_holder()
        command_here("restart", "--name", cluster.name)
        wait_until_all(cluster, "draining")
        assert cluster.worker("Exclusive-1")["pid"] == old["pid"]
        assert "--stop-first" in cluster.worker("Exclusive-1")["why"]
        gate.open()
        assert client.reply(number).body["pid"] == old["pid"]
        assert client.ask({}).body["pid"] != old["pid"]


def test_a_failing_worker_is_replaced(tmp_path):
    with exclusive(tmp_path, "--stop-first") as cluster, asker(cluster.address) as client:
        assert client.ask({"spoil": True}).status == 500
        wait_until(lambda: "replaced after" in cluster.log(), step=lambda: client.ask({}))
        assert {one.status for one in client.ask_at_once(20, {"sleep_s": 0.005})} == {200}
    assert not (tmp_path / "taken").exists()


def test_code_that_cannot_start_costs_one_slot_however_often_it_is_tried(tmp_path):
    with exclusive(tmp_path, "--stop-first", "--max-requests", "20") as cluster:
        before = worker_pids(cluster)
        (tmp_path / "broken").touch()
        cluster.kill("Exclusive-2")
        cluster.wait_for_log("the new code is broken")
        with steady_load(cluster) as load:
            for _ in range(2):
                ended = restart(cluster)
                assert (ended.returncode, "the new code is broken" in ended.stderr) == (1, True)
            load.wait_for_more(100)
            assert worker_pids(cluster)["Exclusive-1"] == before["Exclusive-1"]
            (tmp_path / "broken").unlink()
            assert restart(cluster).returncode == 0


def test_a_reload_replaces_a_worker_that_takes_its_lock_in_the_import(tmp_path):
    source = (
        "import fcntl\nlock = open('lock', 'w')\nfcntl.lockf(lock, fcntl.LOCK_EX | fcntl.LOCK_NB)\n"
    )
    (tmp_path / "locked.py").write_text(f"{source}def echo(request):\n    return request\n")
    table = '[[pool]]\nhandler = "locked:echo"\nworkers = 1\n'
    (tmp_path / "cluster.toml").write_text(table)
    with LaunchedCluster("--config", "cluster.toml", cwd=tmp_path) as cluster:
        cluster.launcher.send_signal(signal.SIGHUP)
        cluster.wait_for_log("reload refused")
        cluster.wait_for_log("set --stop-first")
        (tmp_path / "cluster.toml").write_text(f"{table}stop_first = true\n")
        cluster.launcher.send_signal(signal.SIGHUP)
        cluster.wait_for_log("reloaded: 1 workers follow")


def test_the_log_names_the_option_if_a_replacement_fails_beside_its_worker(tmp_path):
    with exclusive(tmp_path, workers=1) as cluster:
        assert restart(cluster).returncode == 1
        cluster.wait_for_log("set --stop-first")
    assert (tmp_path / "taken").exists()


def test_without_the_option_a_worker_that_is_down_holds_up_no_restart_of_the_others(tmp_path):
    source = "import os\nassert not os.path.exists(os.environ['WORKER_NUMBER'])\n"
    (tmp_path / "second.py").write_text(f"{source}def echo(request):\n    return request\n")
    with LaunchedCluster("second:echo", "-w", "2", cwd=tmp_path) as cluster:
        cluster.wait_for_workers(2)
        before = cluster.worker("echo-1")["pid"]
        (tmp_path / "2").touch()
        cluster.kill("echo-2")
        cluster.wait_for_log("AssertionError")
        assert restart(cluster).returncode == 1
        assert cluster.worker("echo-1")["pid"] != before


def test_a_save_with_an_error_costs_one_slot(tmp_path):
    (tmp_path / "saved.py").write_text("def echo(request):\n    return request\n")
    with LaunchedCluster(
        "saved:echo", "-w", "2", "--stop-first", "--reload", cwd=tmp_path
    ) as cluster:
        cluster.wait_for_workers(2)
        before = cluster.worker("echo-2")["pid"]
        (tmp_path / "saved.py").write_text("def echo(")
        cluster.wait_for_log("reload stopped at echo-1")
        assert cluster.worker("echo-2")["pid"] == before


def test_recycling_onto_broken_code_costs_one_slot_without_restarts(tmp_path):
    with exclusive(tmp_path, "--stop-first", "--no-restart", "--max-requests", "5") as cluster:
        (tmp_path / "broken").touch()
        with steady_load(cluster) as load:
            cluster.wait_for_log("the new code is broken")
            load.wait_for_more(600)
