"""The cluster is told to stop: what it took on is answered, newcomers are told, nothing is left."""

import os
import signal
import time
from contextlib import contextmanager

import pytest

from balancer.launcher.shutdown import SECOND_STOP_S
from balancer.protocol.control.queries import ask
from balancer.protocol.control.runtime_directory import path_of
from tests.support.clients import asker
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.clusters.steps import WORK, balancer_pid, wait_for_queue
from tests.support.processes import is_alive, process_tree
from tests.support.waiting import NEVER_S, PATIENCE_S, wait_until


@contextmanager
def ending_cluster(*options, exit_code=0):
    """Yield a cluster and a client. After the block the cluster must end, and leave nothing."""
    with (
        LaunchedCluster(WORK, "-w", "1", *LONG_TIMEOUTS, *options) as cluster,
        asker(cluster.address) as client,
    ):
        family = process_tree(cluster.launcher.pid)
        yield cluster, client
        assert cluster.launcher.wait(PATIENCE_S) == exit_code, cluster.log()
        assert [pid for pid in family if is_alive(pid)] == []
        assert not path_of(cluster.name).exists()


def hold(client, record, **job):
    number = client.send({**job, "record": record.path})
    record.wait_for_runs(1)
    return number


def begin_to_drain(cluster):
    cluster.launcher.terminate()
    wait_until(lambda: cluster.look()["cluster"]["draining"])


def interrupt(cluster, word):
    cluster.launcher.send_signal(signal.SIGINT)
    cluster.wait_for_log(word)


def test_a_stop_answers_everything_accepted_and_turns_newcomers_away(record, gate):
    with ending_cluster() as (cluster, client), asker(cluster.address) as newcomer:
        accepted = [hold(client, record, until=gate.path) for _ in range(4)]
        wait_for_queue(cluster, 3)
        begin_to_drain(cluster)
        refused = newcomer.ask({})
        assert (refused.status, refused.reason) == (503, "draining")
        assert refused.fields["may_have_run"] is False
        gate.open()
        assert [client.reply(number).status for number in accepted] == [200] * 4
    assert len(record.runs()) == 4


def test_a_worker_that_dies_while_the_cluster_stops_takes_no_request_with_it(record, gate):
    with ending_cluster() as (cluster, client):
        accepted = [hold(client, record, until=gate.path) for _ in range(3)]
        wait_for_queue(cluster, 2)
        begin_to_drain(cluster)
        cluster.kill("work-1")
        gate.open()
        assert [client.reply(number).status for number in accepted] == [200] * 3


def test_a_stop_is_not_kept_waiting_by_a_worker_that_ignores_it(record):
    with ending_cluster("--drain-timeout", "200ms", "--stop-grace", "200ms") as (cluster, client):
        number = hold(client, record, do="hold the gil")
        cluster.launcher.terminate()
        reply = client.reply(number)
        assert (reply.status, reply.reason) == (503, "draining")
        assert reply.fields["may_have_run"] is True
    assert "draining for at most 0.2 s" in cluster.log()


@pytest.mark.real_limits
def test_the_second_interrupt_shortens_the_drain(record):
    with ending_cluster("--stop-grace", "200ms") as (cluster, client):
        number = hold(client, record, sleep_s=NEVER_S)
        interrupt(cluster, "draining")
        hurried_at = time.monotonic()
        interrupt(cluster, "hurrying")
        reply = client.reply(number)
        assert reply.reason == "draining"
        assert reply.at - hurried_at >= SECOND_STOP_S


def test_the_third_interrupt_kills_everything(record):
    with ending_cluster() as (cluster, client):
        hold(client, record, do="hold the gil")
        interrupt(cluster, "draining")
        hurried_at = time.monotonic()
        interrupt(cluster, "hurrying")
        interrupt(cluster, "killing")
        has_drain_ended = time.monotonic() - hurried_at >= SECOND_STOP_S - 1
        cluster.launcher.wait(PATIENCE_S)
        # A balancer that lives until the end of the drain refuses the request.
        assert client.receive(0) is None or has_drain_ended


def test_an_idle_cluster_waits_for_no_timeout():
    with ending_cluster() as (cluster, _):
        cluster.launcher.terminate()


def test_several_stop_commands_do_not_hurry_each_other(record, gate):
    with ending_cluster() as (cluster, client):
        accepted = hold(client, record, until=gate.path)
        for _ in range(3):
            assert ask(cluster.name, "stop", PATIENCE_S)["drain_timeout_s"] >= NEVER_S
        gate.open()
        assert client.reply(accepted).status == 200
    assert "hurrying" not in cluster.log()


def test_the_death_of_the_balancer_during_a_stop_is_logged_and_is_exit_code_1(record, gate):
    with ending_cluster(exit_code=1) as (cluster, client):
        hold(client, record, until=gate.path)
        begin_to_drain(cluster)
        os.kill(balancer_pid(cluster), signal.SIGKILL)
        gate.open()
    assert "the requests that it held are lost" in cluster.log()


def test_two_signals_at_once_name_uv_run_as_a_possible_cause():
    with ending_cluster() as (cluster, _):
        for number in (signal.SIGSTOP, signal.SIGTERM, signal.SIGINT, signal.SIGCONT):
            cluster.launcher.send_signal(number)
    assert "uv run" in cluster.log()
    assert "KillMode=mixed" in cluster.log()
