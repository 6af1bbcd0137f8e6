"""Which workers get only the payload of a request, and which get its header, too."""

import sys
from contextlib import ExitStack
from decimal import Decimal
from pathlib import Path

import msgpack
import numpy
import pytest
import zmq

from balancer import Client, Cluster, ClusterError
from balancer.protocol.net.keys.curve import new_secret
from tests.support.clients import asker
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster, command_here
from tests.support.http import HttpClient
from tests.support.machines.key_files import write_keys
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
NEEDS_HEADER = """
import sys, zmq
socket = zmq.Context().socket(zmq.REP)
socket.bind(sys.argv[1])
while True:
    header, payload = socket.recv_multipart()
    socket.send(payload)
"""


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


def test_an_empty_result_of_a_call_by_name_is_not_repeated(stack, launch):
    addresses = (start(stack, WORKER, "a") for _ in range(2))
    cluster = launch(one_frame_pool("p", *addresses) + 'routes = ["notify"]', 2)
    with asker(cluster.address) as client:
        for packed, result in EMPTY_RESULTS.items():
            reply = client.ask({"reply": packed}, route="notify")
            assert (reply.status, reply.body, reply.fields["attempts"]) == (200, result, 1)
        declined = client.ask({"reply": b""}, route="notify")
        assert (declined.status, [why for _, why in declined.tried]) == (503, ["empty"] * 2)


def test_with_on_empty_answer_only_zero_bytes_decline_the_request(stack, launch):
    cluster = launch(one_frame_pool("p", start(stack, WORKER, "a")) + 'on_empty = "answer"', 1)
    with asker(cluster.address) as client:
        for packed, result in EMPTY_RESULTS.items():
            assert client.ask({"reply": packed}).body == result
        assert client.ask({"reply": b""}).status == 503


def test_in_a_pool_with_the_header_an_empty_result_is_an_answer(stack, launch):
    address = start(stack, [sys.executable, "-m", "tests.support.machines.pyzmq_worker"], "nil")
    cluster = launch(one_frame_pool("p", address) + "header = true", 1)
    with asker(cluster.address) as client:
        reply = client.ask(0)
    assert (reply.status, reply.body) == (200, None)


def test_a_reload_changes_the_framing_of_a_connected_worker(stack, launch, config):
    pool = one_frame_pool("p", start_counter(stack))
    cluster = launch(pool, 1)
    with asker(cluster.address) as client:
        assert client.ask(0).body == 1
        for setting, frames in [("header = true", 2), ("", 1)]:
            reload(cluster, config, pool + setting)
            wait_until(lambda frames=frames: client.ask(0).body == frames)


def test_a_worker_whose_address_is_replaced_keeps_its_framing(stack, launch, config):
    cluster, new = launch(one_frame_pool("p", start_counter(stack)), 1), free_address()
    reload(cluster, config, one_frame_pool("p", new) + "header = true")
    wait_until(lambda: cluster.worker("p-1")["endpoint"] == new)
    with asker(cluster.address) as client:
        assert client.ask(0).body == 1
        stack.enter_context(running([sys.executable, "-c", COUNTS_FRAMES, new]))
        wait_until(lambda: client.ask(0).body == 2)


def test_only_header_and_probe_give_a_worker_of_ones_own_two_frames(stack, launch):
    frames = {
        "": 1,
        "header = false": 1,
        "probe = false": 1,
        'handler = "workers.demo:echo"\nworkers = 1\npolicy = "round_robin"': 1,
        "header = true": 2,
        "probe = true": 2,
    }
    pools = [
        one_frame_pool(f"p{number}", start_counter(stack)) + f'routes = ["r{number}"]\n{setting}\n'
        for number, setting in enumerate(frames)
    ]
    cluster = launch("".join(pools), len(pools) + 1)
    with asker(cluster.address) as client:
        for number, count in enumerate(frames.values()):
            bodies = {client.ask("echoed", route=f"r{number}").body for _ in range(2)}
            assert bodies - {"echoed"} == {count}, pools[number]


def test_a_worker_that_dies_for_lack_of_a_header_is_told_the_setting(stack, launch, config):
    command = [sys.executable, "-c", NEEDS_HEADER]
    pool = one_frame_pool("p", address := start(stack, command))
    cluster = launch(pool, 1)
    with asker(cluster.address) as client:
        assert "set header = true in its pool" in client.ask(7).fields["error"]
        cluster.wait_for_log("set header = true in its pool")
        reload(cluster, config, pool + "header = true")
        stack.enter_context(running([*command, address]))
        cluster.wait_for_workers(1)
        assert client.ask(7).body == 7


@pytest.mark.parametrize("kind", ["plain", "keyed", "lanes", "keyed lanes"])
def test_our_own_worker_needs_neither_header_nor_probe(stack, tmp_path, kind):
    key, address = tmp_path / "key", f"ipc://{tmp_path}/w" if kind == "plain" else free_address()
    options = {"key": str(write_keys(key, new_secret()))} if "keyed" in kind else {}
    command = [sys.executable, "-m", "balancer", "worker", "workers.demo:echo", "--bind", address]
    command += ["--key", key] * ("keyed" in kind) + ["--concurrency", "2"] * ("lanes" in kind)
    stack.enter_context(running(command))
    with Cluster({"endpoints": [address]}, timeout=PATIENCE_S, **options) as cluster:
        assert cluster.call(Decimal("1.5")) == Decimal("1.5")
        assert cluster.function("echo")(Decimal("2.5")) == Decimal("2.5")
        assert list(cluster.map(range(4), chunksize=2)) == [0, 1, 2, 3]


def test_a_plain_req_socket_can_call_our_own_worker_directly(stack):
    command = [sys.executable, "-m", "balancer", "worker", "workers.demo:echo", "--bind"]
    with zmq.Context() as context, context.socket(zmq.REQ) as socket:
        socket.linger, socket.rcvtimeo = 0, int(PATIENCE_S * 1000)
        socket.connect(start(stack, command))
        socket.send(msgpack.packb("hello"))
        assert socket.recv_multipart() == [msgpack.packb("hello")]


def test_what_a_one_frame_worker_cannot_read_is_refused(stack, launch):
    http = HttpClient(free_port())
    options = "--http", http.host, "--batch-max", "4", "--max-body", "100000"
    cluster = launch(one_frame_pool("p", start_counter(stack)), 1, *options)
    with Client(cluster.address, timeout=PATIENCE_S) as client:
        for call, advice in [
            (lambda: client.function("p")(1), "use client.call"),
            (lambda: list(client.map(range(4), chunksize=2)), "leave out chunksize"),
            (lambda: client.call(numpy.full(90_000, 200, "uint8")), "Send less"),
        ]:
            with pytest.raises(ClusterError, match=f"{advice}.* 'failover-cluster worker'"):
                call()
        assert client.call(numpy.zeros(20_000, "uint8")) == 1
        assert list(client.map(range(4))) == [1] * 4
        assert list(client.stream(0)) == [1]
    assert http.post("/", {}).json == 1
    refused = http.post("/?a=1", {})
    assert (refused.status, refused.json["may_have_run"]) == (503, False)
    assert "send the arguments as JSON" in refused.json["error"]
