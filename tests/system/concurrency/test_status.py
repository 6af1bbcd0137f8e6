"""What the status, the traces and the log of a real cluster say about ``--concurrency``."""

import json

import pytest

import balancer
from tests.support.clients import asker
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.clusters.steps import WORK
from tests.support.waiting import NEVER_S, PATIENCE_S, Gate, wait_until
from tests.system.concurrency.option_steps import EIGHT, JOBS, WAIT, command, hold

SHORT_TRY = (*LONG_TIMEOUTS, "--try-timeout", "3s")


def test_a_process_is_shown_once_and_its_death_is_logged_briefly(tmp_path):
    gate = Gate(tmp_path / "gate")
    cluster = LaunchedCluster(WAIT, "-w", "1", "--concurrency", "64", *LONG_TIMEOUTS)
    with cluster, asker(cluster.address) as client:
        numbers = hold(cluster, client, gate, 12)
        (row,) = [line for line in command(cluster, "status").splitlines() if "wait-1" in line]
        assert row.split()[1] == "busy"
        assert row.endswith("12 of 64")

        oldest = cluster.worker("wait-1")["request"].split(",")[0]
        assert '"running"' in json.dumps(json.loads(command(cluster, "trace", oldest, "--json")))

        cluster.kill("wait-1")
        assert "9 more" in cluster.wait_for_log("while it held request")
        gate.open()
        assert {client.reply(number).status for number in numbers} == {200}
        cluster.wait_for_log("answered 200")
        status = cluster.look()
        assert status["workers"][0]["died"] == 1
        assert 0 < status["workers"][0]["busy_ms"] <= 1000 * status["cluster"]["uptime_s"] + 50
    assert cluster.log().count("lost wait-1") == 1
    assert cluster.log().count("answered 200") == 1


@pytest.mark.parametrize("concurrency", [1, 2])
def test_the_log_names_the_option_when_streams_hold_all_workers(concurrency):
    cluster = LaunchedCluster(
        f"{JOBS}:ticks", "-w", "1", "--concurrency", str(concurrency), *LONG_TIMEOUTS
    )
    with cluster, balancer.Client(cluster.address, timeout=PATIENCE_S) as client:
        streams = [client.stream("for ever") for _ in range(concurrency)]
        pids = [next(stream) for stream in streams]
        waiting = client.submit("once")
        assert "--concurrency" in cluster.wait_for_log("requests wait because streams occupy")
        for stream in streams:
            stream.close()
        assert waiting.result(PATIENCE_S) == pids[:1]


@pytest.mark.short_limit
def test_a_task_that_hangs_is_cancelled_and_its_process_stays():
    cluster = LaunchedCluster(WAIT, "-w", "1", *EIGHT, *SHORT_TRY)
    with cluster, asker(cluster.address) as client:
        pid = client.ask({}).body
        client.send({"sleep_s": NEVER_S}, once=True)
        assert "--try-timeout" in cluster.wait_for_log("hangs in wait-1 and is cancelled")
        wait_until(lambda: cluster.worker("wait-1")["running"] == 0)
        assert client.ask({}).body == pid


@pytest.mark.short_limit
def test_a_thread_that_hangs_has_its_process_replaced(tmp_path):
    gate = Gate(tmp_path / "gate")
    cluster = LaunchedCluster(WORK, "-w", "1", *EIGHT, *SHORT_TRY)
    with cluster, asker(cluster.address) as client:
        long_ms = int(NEVER_S * 1000)
        neighbour = client.send({"until": gate.path}, try_timeout_ms=long_ms)
        client.send({"sleep_s": NEVER_S}, once=True)
        cluster.wait_for_log("worker work-1 cannot cancel request")
        cluster.wait_for_log("replaced after")
        gate.open()
        assert client.reply(neighbour).tried == []
        assert "cannot cancel request" in cluster.wait_for_log("its stack follows")


@pytest.mark.real_limits
def test_a_blocked_loop_is_named_until_its_process_is_killed():
    cluster = LaunchedCluster(WAIT, "-w", "1", *EIGHT, *SHORT_TRY)
    with cluster, asker(cluster.address) as client:
        client.send({"block": True})
        cluster.wait_for_log("the event loop of wait-1 has been blocked by request")
        assert "event loop is still blocked" in cluster.wait_for_log("its stack follows")
        wait_until(lambda: cluster.worker("wait-1")["last_death"] == "its event loop was blocked")
        assert "is cancelled" not in cluster.log()
