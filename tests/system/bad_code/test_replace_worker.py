"""``replace_worker()``: the process gives its answer, and no other request suffers."""

import contextlib

import pytest

import balancer
from balancer import Client, HandlerError
from tests.support.clients import plain_client
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.machines.remote_worker import Worker, linked
from tests.support.waiting import PATIENCE_S, Gate, wait_until

JOBS = "tests.system.bad_code.failing_handlers"
WHY = r"its handler asked to be replaced: the device\nis gone"
LARGE = bytes(500_000)


@contextlib.contextmanager
def pool_of_one(handler, *options):
    with (
        LaunchedCluster(f"{JOBS}:{handler}", "-w", "1", *LONG_TIMEOUTS, *options) as cluster,
        Client(cluster.address, timeout=PATIENCE_S) as cluster.client,
    ):
        yield cluster


def behind(cluster, gate, word, calls):
    """Let these calls wait while the worker has the word. Return all futures."""
    gate.close()
    first = cluster.client.submit([word, gate.path])
    cluster.wait_for_holder()
    others = [cluster.client.submit(payload, once=once) for payload, once in calls]
    wait_until(lambda: cluster.look()["queue"]["length"] == len(calls))
    gate.open()
    return first, others


@pytest.fixture
def gate(tmp_path):
    return Gate(tmp_path / "gate")


@pytest.mark.parametrize(("handler", "options"), [("work", ()), ("work_async", ("--no-restart",))])
def test_waiting_requests_go_to_the_next_process(gate, handler, options):
    with pool_of_one(handler, *options) as cluster:
        for payload in ("small", LARGE):
            first, others = behind(cluster, gate, "spoil", [(payload, True), ("other", False)])
            assert first.result() not in {other.result() for other in others}
        first, others = behind(cluster, gate, "fail", [(LARGE, True)])
        assert isinstance(first.exception(), HandlerError)
        assert "device error" in str(first.exception())
        assert others[0].result()
        wait_until(lambda: cluster.log().count(f"{WHY}; restarting at once") == 3)
        assert cluster.worker(f"{handler}-1")["died"] == 0


def test_the_rest_of_a_batch_goes_to_the_next_process(gate):
    with pool_of_one("work", "--batch-max", "8", "--batch-budget", "1h") as cluster:
        list(cluster.client.map(range(100)))  # batches begin when the time of a request is known
        words = ["a", "spoil", "b", "c"]
        _, futures = behind(cluster, gate, "wait", [(word, False) for word in words])
        a, spoil, b, c = [future.result() for future in futures]
        assert a == spoil != b == c
        assert cluster.worker("work-1")["undelivered"] <= 1


def test_in_a_batch_that_asks_for_a_new_process_only_the_cause_gets_the_error(gate):
    with pool_of_one("Whole", "--batch-max", "8") as cluster:
        _, futures = behind(cluster, gate, "wait", [(word, False) for word in ("a", "fail", "b")])
        assert [future.exception() is None for future in futures] == [True, False, True]
        assert "device error" in str(futures[1].exception())


def test_a_stream_is_finished_first():
    with pool_of_one("chunks") as cluster:
        first, second = cluster.client.stream("spoil")
        assert first == second != cluster.client.call("next")[0]


def test_requests_wait_for_the_restart_of_a_worker_on_another_machine(tmp_path, gate):
    with linked(tmp_path, handler=f"{JOBS}:Slow") as (worker, cluster):
        first, others = behind(cluster, gate, "spoil", [("small", True), (LARGE, False)])
        assert first.result() not in {other.result() for other in others}
        assert WHY in worker.log()
        assert "its handler asked to be replaced" in cluster.log()


def test_a_worker_without_a_supervisor_answers_and_exits(tmp_path):
    with Worker(tmp_path, f"{JOBS}:work", secrets=()) as worker:
        with plain_client(worker.address) as client:
            assert client.ask("spoil") == worker.process.pid
        assert worker.process.wait(PATIENCE_S) == 4
        assert WHY in worker.log()


def test_without_a_process_of_its_own_the_handler_goes_on(capsys, monkeypatch):
    monkeypatch.setattr(f"{JOBS}.is_failing", False)
    with balancer.Cluster(f"{JOBS}:work", workers=0) as cluster:
        assert cluster.call("spoil")
    assert "no effect with workers=0" in capsys.readouterr().err
    with pytest.raises(RuntimeError, match="while a handler works on a request"):
        balancer.replace_worker()
