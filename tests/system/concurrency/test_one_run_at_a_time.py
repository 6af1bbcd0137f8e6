"""After a timeout, a request goes to the next worker only when its run has ended.

The first pool has a short limit, and the second has the time that a good request needs.
"""

import signal
from contextlib import contextmanager

import pytest

from tests.support.clients import asker
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.machines.key_files import write_keys
from tests.support.machines.remote_worker import SECRET, Worker, wait_for_links
from tests.support.waiting import wait_until

HANDLER = "tests.support.handlers.locking_jobs:Jobs"
LOCAL = f'handler = "{HANDLER}"\nworkers = 1\n'


@contextmanager
def two_pools(folder, first, *options, limit="1s"):
    config = folder / "cluster.toml"
    config.write_text(
        f'[[pool]]\nname = "first"\ntry_timeout = "{limit}"\n{first}'
        f'[[pool]]\nname = "second"\n{LOCAL}'
    )
    options += ("--config", str(config), *LONG_TIMEOUTS)
    with LaunchedCluster(*options, bind=f"ipc://{folder}/s") as cluster:
        cluster.wait_for_workers(2)
        with asker(cluster.address) as client:
            yield cluster, client


@contextmanager
def remote_first(folder, *arguments, limit="1s"):
    key = write_keys(folder / "cluster.key", SECRET)
    with Worker(folder, HANDLER, arguments=arguments) as worker:
        first = f'endpoints = ["{worker.address}"]\nroutes = ["in_thread", "in_task"]\n'
        with two_pools(folder, first, "--key", key, limit=limit) as (cluster, client):
            yield worker, cluster, client


@pytest.mark.parametrize("route", ["in_thread", "in_task"])
def test_the_run_in_a_lane_has_ended_before_the_next_begins(tmp_path, route):
    with two_pools(tmp_path, f"{LOCAL}concurrency = 4\n") as (_, client):
        reply = client.ask(str(tmp_path / "lock"), route=route)
    assert (reply.body, len(reply.tried)) == ("alone", 1)


def test_a_neighbour_in_a_blocked_loop_has_ended_before_its_next_run_begins(tmp_path):
    with two_pools(tmp_path, f"{LOCAL}concurrency = 4\n") as (_, client):
        sent = [client.send(str(tmp_path / one), route=one) for one in ("in_task", "block_loop")]
        assert [client.reply(number).body for number in sent] == ["alone", "alone"]


@pytest.mark.parametrize(
    ("lanes", "route"), [("1", "in_thread"), ("4", "in_thread"), ("4", "in_task")]
)
def test_the_run_on_a_worker_with_a_key_has_ended_before_the_next_begins(tmp_path, lanes, route):
    """An exclusive request would get a 503 if the end of its run were not confirmed."""
    with remote_first(tmp_path, "--concurrency", lanes) as (_, _, client):
        reply = client.ask(str(tmp_path / "lock"), route=route, exclusive=True)
    assert (reply.body, len(reply.tried)) == ("alone", 1)


@contextmanager
def timed_out_behind_stopped_supervisor(folder, **options):
    """Yield a request that has timed out, while its kill order waits for the supervisor."""
    lock = folder / "lock"
    with remote_first(folder, limit="3s") as (worker, cluster, client):
        number = client.send(str(lock), route="in_thread", **options)
        wait_until(lock.exists)
        worker.process.send_signal(signal.SIGSTOP)
        try:
            cluster.wait_for_log("got no reply from first-1")
            yield worker, cluster, lambda: client.reply(number)
        finally:
            worker.process.send_signal(signal.SIGCONT)


@pytest.mark.short_limit
@pytest.mark.parametrize("exclusive", [False, True])
def test_after_an_unconfirmed_kill_only_an_exclusive_request_stays_behind(tmp_path, exclusive):
    with timed_out_behind_stopped_supervisor(tmp_path, exclusive=exclusive) as (_, _, reply):
        answer = reply()
    assert answer.status == (503 if exclusive else 200)
    assert exclusive or answer.body == "beside the first run"


@pytest.mark.short_limit
def test_a_reply_that_comes_before_the_kill_order_shows_that_the_run_has_ended(tmp_path):
    with timed_out_behind_stopped_supervisor(tmp_path, exclusive=True) as (worker, cluster, reply):
        (tmp_path / "lock.go").touch()
        wait_until((tmp_path / "lock.ended").exists)
        worker.process.send_signal(signal.SIGCONT)
        assert reply().body == "alone"
        wait_for_links(cluster, 2)
