"""Every worker is dead at once: they come back, or are not to come back."""

import os
import signal

from tests.support.clients import asker
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.clusters.steps import WORK, balancer_pid, wait_until_all, worker_pids
from tests.support.waiting import NEVER_S, wait_until


def kill_all(cluster):
    for pid in worker_pids(cluster).values():
        os.kill(pid, signal.SIGKILL)


def test_requests_wait_for_workers_that_come_back(record, gate):
    with (
        LaunchedCluster(WORK, "-w", "2", *LONG_TIMEOUTS) as cluster,
        asker(cluster.address) as client,
    ):
        numbers = [client.send({"until": gate.path, "record": record.path}) for _ in range(6)]
        record.wait_for_runs(2)
        kill_all(cluster)
        numbers.append(client.send({}))
        gate.open()
        replies = [client.reply(number) for number in numbers]
    assert [reply.status for reply in replies] == [200] * 7
    assert [why for reply in replies for _, why in reply.tried] == ["died"] * 2


def test_without_restarts_each_balancer_says_that_there_are_no_workers_and_does_not_wait():
    options = ("-w", "2", "--no-restart", *LONG_TIMEOUTS, "--revive-grace", f"{NEVER_S}s")
    with LaunchedCluster(WORK, *options) as cluster:

        def assert_refused():
            with asker(cluster.address) as client:
                reply = client.ask({})
            assert (reply.status, reply.reason) == (503, "no_workers")
            assert reply.fields["may_have_run"] is False

        cluster.wait_for_workers(2)
        kill_all(cluster)
        wait_until_all(cluster, "down")
        wait_until(
            lambda: (
                {worker["why"] for worker in cluster.look()["workers"]}
                == {"killed by SIGKILL; restart is off"}
            )
        )
        assert_refused()
        old_pid = balancer_pid(cluster)
        os.kill(old_pid, signal.SIGKILL)
        wait_until(lambda: balancer_pid(cluster) != old_pid)
        assert_refused()
