"""Workers with lanes that the cluster has not started, with and without a key."""

import signal
import time
from contextlib import contextmanager

import msgpack
import pytest
import zmq

from balancer import Client
from balancer.protocol.net.keys.curve import new_secret, protect_client
from balancer.protocol.wire.lane_messages import CANCEL_LATE, PULSE
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.machines.key_files import write_keys
from tests.support.machines.remote_worker import SECRET, Worker, wait_for_links
from tests.support.waiting import PATIENCE_S, wait_until
from tests.system.concurrency.lane_cluster import HANDLER, Calls

WITH_AND_WITHOUT_KEY = pytest.mark.parametrize("secrets", [(), (SECRET,)], ids=["plain", "key"])


def lane_worker(folder, secrets):
    return Worker(folder, HANDLER, secrets, arguments=("--concurrency", "4"))


@contextmanager
def linked(folder, secrets, *options):
    """The pool has no ``probe``: the handshake alone tells the balancer about the lanes."""
    with lane_worker(folder, secrets) as worker:
        config = folder / "cluster.toml"
        config.write_text(f'[[pool]]\nname = "remote"\nendpoints = ["{worker.address}"]\n')
        if secrets:
            options += ("--key", write_keys(folder / "cluster.key", *secrets))
        options += ("--config", str(config), "--revive-grace", "30s")
        with LaunchedCluster(*options, bind=f"ipc://{folder}/s") as cluster:
            wait_for_links(cluster, 1)
            with Client(cluster.address, timeout=PATIENCE_S) as client:
                yield worker, cluster, Calls(client, folder)


@WITH_AND_WITHOUT_KEY
def test_a_task_is_cancelled_beside_others(tmp_path, secrets):
    with linked(tmp_path, secrets) as (_, _, calls):
        first, *others = calls.hold("wait", 4)
        first.cancel()
        calls.wait_for("cancelled", 1)
        assert [one["attempt"] for one in calls.finish(others)] == [1, 1, 1]


@pytest.mark.short_limit
def test_a_worker_with_a_key_in_which_all_requests_hang_is_killed_under_load(tmp_path):
    with linked(tmp_path, (SECRET,), "--try-timeout", "0.5s") as (_, cluster, calls):

        def has_second_process():
            calls.submit("wait", timeout=1)
            time.sleep(0.3)
            return len({pid for _, pid in calls.noted("begun")}) > 1

        wait_until(has_second_process, what="a request in a new process")
        assert cluster.log().count("hung in 3 requests in a row: a new process replaces it") == 1


@WITH_AND_WITHOUT_KEY
def test_a_worker_that_gets_sigterm_finishes_its_requests(tmp_path, secrets):
    with linked(tmp_path, secrets) as (worker, cluster, calls):
        held = calls.hold("wait", 3, once=True)
        worker.process.send_signal(signal.SIGTERM)
        wait_until(lambda: cluster.look()["workers"][0]["state"] == "draining", what="closing")
        assert len(calls.finish(held)) == 3
        assert worker.process.wait(PATIENCE_S) == 0


@pytest.mark.short_limit
def test_a_hung_thread_is_killed_by_its_supervisor_after_the_other_requests(tmp_path):
    with linked(tmp_path, (SECRET,), *LONG_TIMEOUTS) as (worker, cluster, calls):
        held = calls.hold("wait_in_thread", 2)
        hung = calls.submit("wait_in_thread", {"do": "block"}, try_timeout=0.2, once=True)
        wait_until(lambda: cluster.look()["workers"][0]["state"] == "draining", what="closing")
        assert not hung.done()
        [before] = {(one["pid"], one["attempt"]) for one in calls.finish(held)}
        assert hung.exception(PATIENCE_S).status == 503
        assert calls.submit("nap", once=True).result(PATIENCE_S)["pid"] != before[0]
        worker.wait_for_log("; its stack:")
    assert before[1] == 1


@pytest.mark.parametrize("first", ["worker.key", "cluster.key"])
def test_the_key_changes_under_requests_that_may_run_only_once(tmp_path, first):
    other = new_secret()
    with linked(tmp_path, (SECRET,)) as (_, cluster, calls):

        def is_served_by_a_new_link():
            has_new_link = cluster.log().count("is in rotation") > 1
            submitted = [calls.submit("nap", once=True) for _ in range(20)]
            assert len({call.result(PATIENCE_S)["id"] for call in submitted}) == 20
            return has_new_link

        for name in ("worker.key", "cluster.key"):
            write_keys(tmp_path / name, SECRET, other)
        write_keys(tmp_path / first, other)
        wait_until(is_served_by_a_new_link)


def test_a_worker_that_is_about_to_be_killed_takes_no_new_balancer(tmp_path):
    """The balancer connects again at once, and may be faster than its own kill order."""
    with lane_worker(tmp_path, (SECRET,)) as worker, zmq.Context() as context:

        def send(socket, lane, header, payload=None):
            socket.send_multipart(
                [lane.to_bytes(2, "big"), b"", *map(msgpack.packb, [header, payload])]
            )

        first, second = context.socket(zmq.DEALER), context.socket(zmq.DEALER)
        with first, second:
            for socket in (first, second):
                protect_client(socket, SECRET)
                socket.linger = 0
                socket.rcvtimeo = int(PATIENCE_S * 1000)
                socket.connect(worker.address)
            send(first, 1, {"route": "wait_in_thread"}, {"folder": str(tmp_path)})
            first.send_multipart([b"\0\1", b"", *CANCEL_LATE])
            worker.wait_for_log("takes too long; its stack")
            send(second, 0, {"op": "ping"})
            second.send_multipart([b"\0\0", b"", *PULSE])
            assert second.recv_multipart()[2:] == [PULSE[0], b"\0\1"]  # the lane of the first
            (tmp_path / "gate").touch()
            assert msgpack.unpackb(second.recv_multipart()[2])["lanes"] == 4


def test_a_plain_req_socket_is_answered(tmp_path):
    with (
        lane_worker(tmp_path, ()) as worker,
        zmq.Context() as context,
        context.socket(zmq.REQ) as req,
    ):
        req.rcvtimeo = int(PATIENCE_S * 1000)
        req.connect(worker.address)
        req.send_multipart([msgpack.packb({"route": "nap"}), msgpack.packb({"n": 7})])
        assert msgpack.unpackb(req.recv())["n"] == 7
        req.send_multipart([b"\xc1", b"garbage", b"more"])
        assert msgpack.unpackb(req.recv_multipart()[0])["status"] == 400
