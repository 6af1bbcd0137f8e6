"""Pools with ``header = false``, whose workers get only the payload of a request."""

import subprocess
import sys
from contextlib import ExitStack
from decimal import Decimal
from pathlib import Path

import numpy
import pytest

from balancer import Client, Cluster, ClusterError
from tests.support.clients import asker
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster, command_here
from tests.support.http import HttpClient
from tests.support.ports import free_address, free_port
from tests.support.processes import running
from tests.support.waiting import PATIENCE_S, wait_until
from tests.system.protocol.one_frame_scene import one_frame_pool, play_scene

WORKER = [sys.executable, Path(__file__).with_name("one_frame_worker.py")]
COUNTS_FRAMES = """
import sys, msgpack, zmq
socket = zmq.Context().socket(zmq.REP)
socket.bind(sys.argv[1])
while True:
    socket.send(msgpack.packb(len(socket.recv_multipart())))
"""
WARNING = "get two frames"


@pytest.fixture
def stack():
    with ExitStack() as stack:
        yield stack


@pytest.fixture
def config(tmp_path):
    return tmp_path / "cluster.toml"


@pytest.fixture
def launch(stack, config):
    """Start a cluster with this configuration, and wait for so many workers."""

    def launch(text, workers, *options):
        config.write_text(text)
        cluster = LaunchedCluster("--config", str(config), *LONG_TIMEOUTS, *options)
        stack.enter_context(cluster).wait_for_workers(workers)
        return cluster

    return launch


def start(stack, command, *arguments):
    """Start a worker, and return its address."""
    address = free_address()
    stack.enter_context(running([*command, address, *arguments]))
    return address


def start_counter(stack):
    return start(stack, [sys.executable, "-c", COUNTS_FRAMES])


def reload(cluster, config, text):
    config.write_text(text)
    assert command_here("reload", "--name", cluster.name).returncode == 0


def test_three_pyzmq_workers_play_the_scene_of_the_demo(tmp_path):
    play_scene(WORKER, tmp_path)


@pytest.mark.short_limit
def test_a_request_fails_over_after_a_timeout(stack, launch, tmp_path):
    cluster = launch(one_frame_pool("p", *(start(stack, WORKER, "a") for _ in range(2))), 2)
    with asker(cluster.address) as client:
        reply = client.ask({"hold": str(tmp_path / "held")}, try_timeout_ms=2000)
    assert reply.body == "taken over"
    assert [why for _, why in reply.tried] == ["timeout"]


EMPTY_RESULTS = {b"\xc0": None, b"\xa0": "", b"\xd9\0": "", b"\xc4\0": b"", b"\xc5\0\0": b""}
OTHER_RESULTS = {b"\0": 0, b"\xc2": False, b"\x90": [], b"\x80": {}, b"\xa1\0": "\0"}


@pytest.mark.parametrize(("on_empty", "asked"), [("next_worker", 3), ("next_pool", 2)])
def test_an_empty_result_declines_the_request(stack, launch, on_empty, asked):
    first, second, third = (start(stack, WORKER, "a") for _ in range(3))
    pools = one_frame_pool("p", first, second) + one_frame_pool("q", third)
    cluster = launch(pools, 3, "--on-empty", on_empty)
    with asker(cluster.address) as client:
        for packed in EMPTY_RESULTS:
            reply = client.ask({"reply": packed})
            assert (reply.status, [why for _, why in reply.tried]) == (503, ["empty"] * asked)
        for packed, result in OTHER_RESULTS.items():
            assert client.ask({"reply": packed}).body == result


def test_with_on_empty_answer_only_zero_bytes_decline_the_request(stack, launch):
    cluster = launch(one_frame_pool("p", start(stack, WORKER, "a")) + 'on_empty = "answer"', 1)
    with asker(cluster.address) as client:
        for packed, result in EMPTY_RESULTS.items():
            assert client.ask({"reply": packed}).body == result
        assert client.ask({"reply": b""}).status == 503


def test_in_a_pool_with_the_header_an_empty_result_is_an_answer(stack, launch):
    address = start(stack, [sys.executable, Path(__file__).with_name("pyzmq_worker.py")], "nil")
    cluster = launch(one_frame_pool("p", address).replace("false", "true"), 1)
    with asker(cluster.address) as client:
        reply = client.ask(0)
    assert (reply.status, reply.body) == (200, None)


def test_a_reload_changes_the_framing_of_a_connected_worker(stack, launch, config):
    pool = one_frame_pool("p", start_counter(stack))
    cluster = launch(pool.replace("header = false", ""), 1)
    with asker(cluster.address) as client:
        assert client.ask(0).body == 2
        for header, frames in [("false", 1), ("true", 2)]:
            reload(cluster, config, pool.replace("false", header))
            wait_until(lambda frames=frames: client.ask(0).body == frames)
    assert cluster.log().count(WARNING) == 1


def test_a_worker_whose_address_is_replaced_keeps_its_framing(stack, launch, config):
    cluster, new = launch(one_frame_pool("p", start_counter(stack)), 1), free_address()
    reload(cluster, config, one_frame_pool("p", new).replace("false", "true"))
    wait_until(lambda: cluster.worker("p-1")["endpoint"] == new)
    with asker(cluster.address) as client:
        assert client.ask(0).body == 1
        stack.enter_context(running([sys.executable, "-c", COUNTS_FRAMES, new]))
        wait_until(lambda: client.ask(0).body == 2)


def test_a_pool_that_a_reload_adds_gets_one_warning(stack, launch, config):
    text = one_frame_pool("old", start_counter(stack))
    cluster = launch(text, 1)
    text += one_frame_pool("new", start_counter(stack)).replace("header = false", "")
    for _ in range(2):
        reload(cluster, config, text)
    cluster.launcher.terminate()
    cluster.launcher.wait(PATIENCE_S)
    (line,) = [line for line in cluster.log().splitlines() if WARNING in line]
    assert "the pool 'new'" in line


@pytest.mark.parametrize(
    ("choice", "frames", "warnings"),
    [({}, 2, 1), ({"header": True}, 2, 0), ({"header": False}, 1, 0)],
)
def test_a_script_is_warned_until_it_chooses(stack, choice, frames, warnings):
    pool = {"endpoints": [start_counter(stack)], **choice}
    script = f"import balancer\nwith balancer.Cluster({pool}) as cluster: print(cluster.call(0))"
    done = subprocess.run([sys.executable, "-c", script], capture_output=True, text=True)
    assert (done.stdout, done.stderr.count(WARNING)) == (f"{frames}\n", warnings)


@pytest.mark.parametrize("option", ["--key", "--concurrency"])
def test_our_own_worker_that_announces_itself_gets_the_header(stack, tmp_path, option):
    key, address = tmp_path / "key", free_address()
    key.touch(0o600)
    key.write_text(command_here("key").stdout)
    options = {"key": str(key)} if option == "--key" else {}
    command = [sys.executable, "-m", "balancer", "worker", "workers.demo:echo", "--bind", address]
    stack.enter_context(running([*command, option, options.get("key", "2")]))
    pool = {"endpoints": [address], "header": False}
    with Cluster(pool, timeout=PATIENCE_S, **options) as cluster:
        assert cluster.call(Decimal("1.5")) == Decimal("1.5")


def test_no_advice_names_probe_which_the_pool_refuses(stack, launch):
    http = HttpClient(free_port())
    options = "--http", http.host, "--batch-max", "4", "--max-body", "100000"
    cluster = launch(one_frame_pool("p", start_counter(stack)), 1, *options)
    with Client(cluster.address, timeout=PATIENCE_S) as client:
        for call, advice in [
            (lambda: client.function("p")(1), "use client.call"),
            (lambda: list(client.map(range(4), chunksize=2)), "leave out chunksize"),
            (lambda: client.call(numpy.full(90_000, 200, "uint8")), "Send less"),
        ]:
            with pytest.raises(ClusterError, match=advice) as caught:
                call()
            assert "probe" not in str(caught.value)
        assert client.call(numpy.zeros(20_000, "uint8")) == 1
        assert list(client.map(range(4))) == [1] * 4
        assert list(client.stream(0)) == [1]
    assert http.post("/?a=1", {}).json == 1
    cluster.wait_for_log("no worker has reported the function's signature")
    cluster.wait_for_log("'batch_max' cannot take effect with header = false")
    assert "probe" not in cluster.log()
