"""What the commands, the probes, the metrics and the web page show of a pool with a range."""

import pytest

from balancer.protocol.control.queries import ask
from tests.support.clients import asker
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster, command_here
from tests.support.clusters.steps import WORK, full_status
from tests.support.http import HttpClient
from tests.support.ports import free_port
from tests.support.waiting import NEVER_S, Gate, wait_until
from tests.support.web.browser import chromium
from tests.support.web.metrics import metrics_of

SHRINKS_SOON = (*LONG_TIMEOUTS, "--scale-down-after", "100ms")
NEVER_SHRINKS = (*LONG_TIMEOUTS, "--scale-down-after", f"{NEVER_S}s")


@pytest.fixture
def gate(tmp_path):
    return Gate(tmp_path / "gate")


def run(cluster, *words):
    return command_here(*words, "--name", cluster.name)


def states(cluster):
    return [worker["state"] for worker in full_status(cluster)["workers"]]


def numbers(cluster):
    """Return the pool's number of workers, its bounds and its spare slots."""
    pool = next(pool for pool in full_status(cluster)["pools"] if pool["name"])
    return [pool[key] for key in ("workers", "workers_min", "workers_max", "spare")]


def wait_for_states(cluster, *wanted):
    wait_until(lambda: states(cluster) == list(wanted), what=f"workers that are {wanted}")


def is_ready(cluster):
    return run(cluster, "status", "--check").returncode == 0


def test_status_and_metrics_follow_the_pool_and_no_counter_falls(gate):
    page = HttpClient(free_port())
    starts = ("failover_workers_started_on_demand_total", "work")
    stops = ("failover_workers_stopped_idle_total", "work")
    options = ("-w", "0..3", "--dashboard", page.host, *SHRINKS_SOON)
    with LaunchedCluster(WORK, *options) as cluster, asker(cluster.address) as client:
        cluster.wait_for_log(f"on http://{page.host}/")
        wait_for_states(cluster)
        assert numbers(cluster) == [0, 0, 3, 3]
        held = [client.send({"until": gate.path}) for _ in range(2)]
        wait_for_states(cluster, "busy", "busy")
        assert numbers(cluster) == [2, 0, 3, 1]
        line = "pool work has 2 workers of 0..3: 2 started on demand, 1 stopped when idle"
        assert line in run(cluster, "status").stdout.splitlines()
        busy = wait_until(lambda: (found := metrics_of(page)).get(starts) == 2 and found)
        gauges = [busy[f"failover_pool_workers{end}", "work"] for end in ("", "_min", "_max")]
        assert gauges == [2, 0, 3]
        gate.open()
        assert [client.reply(one).status for one in held] == [200, 200]
        wait_for_states(cluster)
        idle = wait_until(lambda: (found := metrics_of(page)).get(stops) == 3 and found)
        assert idle["failover_pool_workers", "work"] == 0
        assert idle["failover_tries_total", "answer", "work"] == 2
        assert all(idle[key] >= busy[key] for key in busy if key[0].endswith("_total"))
        assert not any(full_status(cluster)["restarts"].values())
        assert page.get("/readyz").status == 200
        events = run(cluster, "events", "--no-follow", "--json", "--last", "2000").stdout
        assert '"info"' in events
        assert not any(word in events for word in ('"warning"', '"error"', '"died"', '"lost"'))


def test_a_pool_stays_ready_while_its_only_worker_stops_and_starts(gate, tmp_path):
    may_close = Gate(tmp_path / "close")
    (tmp_path / "gated.py").write_text(
        "import os, time\n"
        "def wait_for(path):\n"
        "    while not os.path.exists(path):\n"
        "        time.sleep(0.01)\n"
        f"wait_for({gate.path!r})\n"
        "class Job:\n"
        "    def __call__(self, request):\n"
        "        return 1\n"
        "    def close(self):\n"
        f"        wait_for({may_close.path!r})\n"
    )
    gate.open()
    page = HttpClient(free_port())
    options = ("-w", "0..1", "--http", page.host, *SHRINKS_SOON)
    with (
        LaunchedCluster("gated:Job", *options, cwd=tmp_path) as cluster,
        asker(cluster.address) as client,
    ):
        wait_for_states(cluster, "stopping")
        assert cluster.worker("Job-1")["pid"] is not None
        assert numbers(cluster) == [0, 0, 1, 1]
        assert is_ready(cluster)
        may_close.open()
        gate.close()
        wait_for_states(cluster)
        assert is_ready(cluster)
        cluster.wait_for_log(f"http://{page.host}/")
        assert page.get("/readyz").status == 200
        waiting = client.send({})
        wait_for_states(cluster, "starting")
        assert numbers(cluster) == [1, 0, 1, 0]
        assert is_ready(cluster)
        cluster.kill("Job-1")
        wait_until(lambda: not is_ready(cluster), what="a restart is no start on demand")
        gate.open()
        assert client.reply(waiting).status == 200


def test_scale_sets_a_range_and_refuses_a_bad_one_in_one_line():
    with LaunchedCluster(WORK, "-w", "1", *NEVER_SHRINKS) as cluster:
        assert numbers(cluster) == [1, 1, 1, 0]
        assert "on demand" not in run(cluster, "status").stdout
        assert "2..8" in run(cluster, "scale", "work", "2..8").stdout
        wait_for_states(cluster, "idle", "idle")
        assert numbers(cluster) == [2, 2, 8, 6]
        for bad in ("8..1", "0..0", "1..", "..4", "a..b", "1..2..3", "1..9999", "1..\n2x"):
            refused = run(cluster, "scale", "work", bad)
            assert (refused.returncode, refused.stdout) == (1, ""), bad
            assert len(refused.stderr.splitlines()) == 1
        assert "error" in ask(cluster.name, "scale", pool="work", workers=[1, 8])
        assert numbers(cluster) == [2, 2, 8, 6]
        assert run(cluster, "scale", "work", "1..1").returncode == 0
        wait_for_states(cluster, "idle")
        assert numbers(cluster) == [1, 1, 1, 0]


def test_commands_for_a_worker_that_has_stopped_do_no_harm():
    with (
        LaunchedCluster(WORK, "-w", "0..2", *SHRINKS_SOON) as cluster,
        asker(cluster.address) as client,
    ):
        for command in ("kill", "restart", "ready", "drain", "ready"):
            wait_until(lambda: states(cluster) in ([], ["drained"]))
            result = run(cluster, command, "work-1")
            assert len((result.stdout + result.stderr).splitlines()) == 1
            assert client.ask({}).status == 200
        wait_for_states(cluster)
        assert numbers(cluster) == [0, 0, 2, 2]


def test_the_page_shows_a_pool_without_workers_and_keeps_its_deaths(gate, tmp_path):
    page = HttpClient(free_port())
    options = ("-w", "0..3", "--dashboard", page.host, *SHRINKS_SOON)
    with (
        chromium(tmp_path / "profile") as browser,
        LaunchedCluster(WORK, *options) as cluster,
        asker(cluster.address) as client,
    ):
        cluster.wait_for_log(f"on http://{page.host}/")
        browser.open(f"http://{page.host}/")
        browser.wait_for_text(".pool", "0 of 0..3 workers · starts a worker on demand")
        assert browser.text("#cluster-state") == "running"
        assert browser.count('[data-tone="red"], [data-tone="amber"]') == 0
        held = client.send({"until": gate.path, "do": "crash", "tries": 1})
        browser.wait_for_text(".pool", "1 of 0..3 workers · 1 of 1 in rotation · 1 busy")
        gate.open()
        assert client.reply(held).status == 200
        browser.wait_for_text(".pool", "starts a worker on demand · 1 answer")
        assert "1 died" in browser.text(".pool")
        assert browser.count(".tile") == 0
        assert browser.complaints() == []


def test_a_pool_without_workers_stays_ready_during_a_restart(gate):
    gate.open()
    handler = "tests.support.handlers.gated_start:work"
    with LaunchedCluster(
        handler, "-w", "0..2", *SHRINKS_SOON, env={"START_GATE": gate.path}
    ) as cluster:
        wait_for_states(cluster)
        gate.close()
        assert run(cluster, "restart").returncode == 0
        wait_for_states(cluster, "starting")
        assert is_ready(cluster)
        gate.open()
        wait_for_states(cluster)
