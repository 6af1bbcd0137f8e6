"""Workers that nobody of ours started: ten lines of pyzmq, or our own runtime started by hand."""

import signal
import subprocess
import sys
from collections.abc import Callable, Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest

from balancer import Client
from tests.support.clients import asker, plain_client
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.clusters.steps import (
    ask_every_worker,
    full_status,
    wait_for_queue,
    wait_until_all,
)
from tests.support.ports import free_address
from tests.support.processes import running
from tests.support.waiting import PATIENCE_S, wait_until

Start = Callable[..., subprocess.Popen[bytes]]
PYZMQ_WORKER = Path(__file__).parents[2] / "support/machines/pyzmq_worker.py"


@pytest.fixture
def start() -> Iterator[Start]:
    """Starts Python programs and kills them in the end."""
    with ExitStack() as stack:
        yield lambda *arguments: stack.enter_context(running([sys.executable, *arguments]))


@pytest.fixture
def pyzmq_worker(start: Start) -> Callable[..., subprocess.Popen[bytes]]:
    return lambda address, deed="answer": start(str(PYZMQ_WORKER), address, deed)


def static_pool(*endpoints: str, probe: bool = False) -> str:
    return f"[[pool]]\nendpoints = {list(endpoints)}\nprobe = {str(probe).lower()}\n"


@pytest.fixture
def cluster_of(tmp_path: Path) -> Iterator[Callable[..., LaunchedCluster]]:
    """Starts a cluster of these pools and waits for so many workers."""
    clusters = []

    def start(*pools: str, workers: int, grace: str = "300ms") -> LaunchedCluster:
        file = tmp_path / "cluster.toml"
        file.write_text("\n".join(pools))
        options = ("--config", str(file), "--max-body", "200000", "--revive-grace", grace)
        clusters.append(cluster := LaunchedCluster(*options, *LONG_TIMEOUTS))
        cluster.start()
        full_status(cluster)
        cluster.wait_for_workers(workers)
        return cluster

    yield start
    for cluster in clusters:
        cluster.close()


def state_of(cluster: LaunchedCluster, name: str) -> str:
    return str(cluster.worker(name)["state"])


@pytest.mark.parametrize("probe", [False, True])
def test_a_worker_written_by_hand_answers_and_is_dialed_again_after_each_death(
    pyzmq_worker: Start, cluster_of: Callable[..., LaunchedCluster], probe: bool
) -> None:
    address = free_address()
    process = pyzmq_worker(address)
    cluster = cluster_of(static_pool(address, probe=probe), workers=1)
    with plain_client(cluster.address) as client:
        reply = client.ask({"a": 1}, id="x")
        assert reply.pop("body") == ["pyzmq", {"a": 1}]
        assert reply == {"status": 200, "worker": "static-1", "attempts": 1, "id": "x"}
    worker = cluster.worker("static-1")
    assert (worker["pid"], worker["endpoint"], worker["served"]) == (None, address, 1)
    with plain_client(cluster.address) as client:
        for number in range(2):
            process.kill()
            cluster.wait_for_log("worker static-1 is lost")
            wait_until(lambda: state_of(cluster, "static-1") == "down")
            process.wait()
            process = pyzmq_worker(address)
            cluster.wait_for_workers(1)
            assert client.ask(number)["body"] == ["pyzmq", number]


def test_a_worker_written_by_hand_gets_batches_if_it_says_so(
    pyzmq_worker: Start, cluster_of: Callable[..., LaunchedCluster]
) -> None:
    address = free_address()
    pyzmq_worker(address, "together")
    cluster = cluster_of(
        "batch_max = 8\nbatch_wait = '100ms'\n", static_pool(address, probe=True), workers=1
    )
    with Client(cluster.address) as client:
        sizes, requests = zip(*client.map(range(300)), strict=True)
    assert requests == tuple(range(300))
    assert 2 <= max(sizes) <= 8


NO_ANSWERS = {
    "nothing": "empty",
    "no msgpack": "garbled",
    "two values": "garbled",
    "three frames": "garbled",
    "above the limit": "garbled",
    "an unknown status": "garbled",
    "far above the limit": "garbled",
}


def test_an_unusable_reply_fails_over_and_a_handler_error_does_not(
    pyzmq_worker: Start, cluster_of: Callable[..., LaunchedCluster]
) -> None:
    first, second = free_address(), free_address()
    pyzmq_worker(first, "as told")
    pyzmq_worker(second)
    cluster = cluster_of(static_pool(first), static_pool(second), workers=2)
    with plain_client(cluster.address) as client:
        for deed, why in NO_ANSWERS.items():
            cluster.wait_for_workers(2)
            reply = client.ask(deed)
            assert (reply["status"], reply["body"]) == (200, ["pyzmq", deed])
            assert [(t["worker"], t["why"]) for t in reply["tried"]] == [("static-1", why)]
            cluster.wait_for_workers(2)
            reply = client.ask("y")
            assert (reply["worker"], reply["body"]) == ("static-1", ["pyzmq", "y"])
        reply = client.ask("an error")
    assert (reply["status"], reply["reason"]) == (500, "handler_error")
    assert reply["error"] == "ValueError: no good"


def test_a_request_waits_for_an_endpoint_that_is_not_there_yet(
    pyzmq_worker: Start, cluster_of: Callable[..., LaunchedCluster]
) -> None:
    address = free_address()
    cluster = cluster_of(static_pool(address), workers=0, grace=f"{2 * PATIENCE_S}s")
    with plain_client(cluster.address) as client:
        client.send("early")
        wait_until(lambda: cluster.look()["queue"].get("length"))
        pyzmq_worker(address)
        assert client.receive()["body"] == ["pyzmq", "early"]


def test_an_endpoint_without_a_listener_gives_503_no_workers(
    cluster_of: Callable[..., LaunchedCluster],
) -> None:
    cluster = cluster_of(static_pool(free_address()), workers=0)
    with plain_client(cluster.address) as client:
        reply = client.ask("x")
    assert (reply["status"], reply["reason"]) == (503, "no_workers")


def test_with_probe_an_endpoint_that_ignores_the_ping_gets_no_request(
    pyzmq_worker: Start, cluster_of: Callable[..., LaunchedCluster]
) -> None:
    silent, other = free_address(), free_address()
    pyzmq_worker(silent, "nothing")
    pyzmq_worker(other)
    cluster = cluster_of(static_pool(silent, other, probe=True), workers=1)
    with asker(cluster.address) as client:
        replies = client.ask_at_once(4, "x")
    assert [reply.worker for reply in replies] == ["static-2"] * 4
    assert state_of(cluster, "static-1") != "idle"


def test_our_own_runtime_started_by_hand_is_an_endpoint(
    start: Start, cluster_of: Callable[..., LaunchedCluster]
) -> None:
    address = free_address()
    worker = start("-m", "balancer.worker", "workers.demo:echo", "--bind", address)
    cluster = cluster_of(static_pool(address, probe=True), workers=1)
    with plain_client(cluster.address) as client:
        assert client.ask("by hand")["body"] == "by hand"
        assert client.ask(None)["reason"] == "exhausted"
        worker.terminate()
        assert worker.wait(PATIENCE_S) == 0
        cluster.wait_for_log("worker static-1 is lost")


def test_workers_of_both_kinds_serve_side_by_side(
    pyzmq_worker: Start, cluster_of: Callable[..., LaunchedCluster]
) -> None:
    address = free_address()
    process = pyzmq_worker(address)
    ours = '[[pool]]\nhandler = "workers.demo:server1"\nworkers = 1\n'
    cluster = cluster_of(ours, static_pool(address), workers=2)
    with plain_client(cluster.address) as client:
        assert client.ask("hello")["worker"] == "server1-1"
        reply = client.ask("something else")
        assert (reply["worker"], reply["attempts"]) == ("static-1", 2)
        process.kill()
        cluster.wait_for_log("worker static-1 is lost")
        assert client.ask("hello")["worker"] == "server1-1"
        assert client.ask("something else")["reason"] == "exhausted"
    names = [worker["name"] for worker in cluster.look()["workers"]]
    assert names == ["server1-1", "static-1"]


def test_a_reload_that_moves_endpoints_loses_nothing(start, cluster_of, tmp_path, gate):
    first, second = free_address(), free_address()
    for address in (first, second):
        start("-m", "balancer.worker", "tests.support.handlers.jobs:work", "--bind", address)
    cluster = cluster_of(static_pool(first), workers=1)
    with asker(cluster.address) as client:
        asked = [client.send({"until": gate.path}) for _ in range(8)]
        wait_for_queue(cluster, 7)
        (tmp_path / "cluster.toml").write_text(f"max_body = 200000\n{static_pool(second, first)}")
        cluster.launcher.send_signal(signal.SIGHUP)
        wait_until(lambda: len(cluster.look()["workers"]) == 2)
        gate.open()
        replies = [client.reply(number) for number in asked]
        assert [(reply.status, reply.tried) for reply in replies] == [(200, [])] * 8
        wait_until_all(cluster, "idle")
        replies = ask_every_worker(cluster, client, gate)
        assert {reply.worker for reply in replies} == {"static-1", "static-2"}
