"""A stop delivers finished answers over a slow line, and gives up a peer that takes nothing."""

import os
import signal
import subprocess
import sys
import time
from contextlib import ExitStack, contextmanager
from pathlib import Path

import pytest

import balancer
from balancer import Client
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.clusters.steps import balancer_pid
from tests.support.machines.key_files import write_keys
from tests.support.machines.remote_worker import SECRET, Worker, cluster_for, wait_for_links
from tests.support.ports import free_address
from tests.support.processes import is_stopped, running
from tests.support.proxy import Proxy
from tests.support.waiting import NEVER_S, PATIENCE_S, Gate, wait_until

pytestmark = pytest.mark.real_limits

HANDLER = "tests.system.operations.large_answers:answer"
SIZE_BYTES, BYTES_PER_S = 12_000_000, 2_000_000
"""The answer takes longer than STALLED_AFTER_S, and more than the kernel's queue holds."""
STALLED = "no byte of the last answers was read"


@pytest.fixture
def gate(tmp_path):
    return Gate(tmp_path / "gate")


def runs(gate):
    return len(file.read_text()) if (file := Path(f"{gate.path}.runs")).exists() else 0


def begin(client, gate, **more):
    call = client.submit({"gate": gate.path, "size_bytes": SIZE_BYTES, **more}, once=True)
    wait_until(lambda: runs(gate))
    return call


# --- a cluster ------------------------------------------------------------------------------------


@pytest.fixture(params=["without a key", "with a key"])
def key(request, tmp_path):
    return write_keys(tmp_path / "key", SECRET) if request.param == "with a key" else None


@contextmanager
def stopping_cluster(key, gate, drain_s=NEVER_S, bytes_per_s=BYTES_PER_S):
    """Yield a cluster that stops while its job waits for the gate, the line, and the call."""
    options = "-w1", f"--drain-timeout={drain_s}s", *(("--key", key) if key else ())
    with (
        LaunchedCluster(HANDLER, *LONG_TIMEOUTS, *options) as cluster,
        Proxy(cluster.address, bytes_per_s) as line,
        ExitStack() as stack,
    ):
        client = Client(line.address, key=key, timeout=NEVER_S)
        stack.callback(client.close)
        call = begin(client, gate)
        cluster.launcher.terminate()
        cluster.wait_for_log("draining")
        yield cluster, line, call


def test_a_cluster_delivers_an_answer_while_it_moves(key, gate):
    with stopping_cluster(key, gate) as (cluster, _, call):
        gate.open()
        assert len(call.result(PATIENCE_S)) == SIZE_BYTES
        assert cluster.launcher.wait(PATIENCE_S) == 0


def test_a_cluster_gives_up_a_client_that_takes_nothing(key, gate):
    with stopping_cluster(key, gate) as (cluster, line, _):
        line.freeze()
        gate.open()
        assert cluster.launcher.wait(PATIENCE_S) == 0
        assert STALLED in cluster.log()


@pytest.mark.parametrize("limit", ["drain_timeout", "a second signal"])
def test_a_slow_client_gets_no_more_than_the_time_of_the_stop(key, gate, limit):
    drain_s = 3 if limit == "drain_timeout" else NEVER_S
    with stopping_cluster(key, gate, drain_s, bytes_per_s=100_000) as (cluster, line, _):
        gate.open()
        wait_until(lambda: line.copied_bytes > 100_000)
        if limit == "a second signal":
            cluster.launcher.send_signal(signal.SIGINT)
        assert cluster.launcher.wait(PATIENCE_S) == 0
        assert "raise --drain-timeout to allow more" in cluster.log()


def test_the_user_of_an_embedded_cluster_is_told_the_keyword_for_more_time(gate, caplog):
    caplog.set_level("WARNING", "balancer")
    options = {"bind": free_address(), "drain_timeout": 1, "try_timeout": NEVER_S}
    with (
        balancer.Cluster(HANDLER, workers=1, **options) as cluster,
        Proxy(cluster.address, bytes_per_s=100_000) as line,
        Client(line.address, timeout=NEVER_S) as client,
    ):
        call = begin(client, gate)
        gate.open()
        wait_until(lambda: line.copied_bytes > 100_000)
        cluster.close()
        call.cancel()
    assert "raise Cluster(drain_timeout=...) to allow more" in caplog.text


def test_a_call_can_be_cancelled_after_the_stop_has_refused_another(gate):
    request = {"gate": gate.path, "size_bytes": 1}
    with LaunchedCluster(HANDLER, "-w1", *LONG_TIMEOUTS, "--drain-timeout=10m") as cluster:
        client = Client(cluster.address, timeout=NEVER_S)
        first, queued = begin(client, gate, size_bytes=1), client.submit(request)
        wait_until(lambda: cluster.look()["queue"]["length"] == 1)
        cluster.launcher.terminate()
        cluster.wait_for_log("draining")
        assert client.send(request, timeout=1).status != 200
        assert queued.cancel()
        wait_until(lambda: cluster.look()["queue"]["length"] == 0)
        gate.open()
        assert first.result(PATIENCE_S) == bytes(1)
        client.close()
        assert cluster.launcher.wait(PATIENCE_S) == 0
    assert runs(gate) == 1


READS_LATE = """
import asyncio, sys, time, balancer
async def main():
    async with balancer.AsyncClient(sys.argv[1], timeout=600) as client:
        request = {"gate": sys.argv[2], "size_bytes": 1}
        calls = asyncio.gather(*[client.call(request) for _ in range(1000)])
        await asyncio.to_thread(input)
        print("busy", flush=True)
        input()  # this blocks the event loop, so the answers stay unread
        time.sleep(2.5)  # libzmq's next heartbeat finds the connection closed
        print(len(await calls))
asyncio.run(main())
"""


def test_a_stop_does_not_abort_a_program_with_many_unread_answers(gate):
    pipes = {"stdin": subprocess.PIPE, "stdout": subprocess.PIPE, "text": True}
    with (
        LaunchedCluster(HANDLER, "-w1", *LONG_TIMEOUTS) as cluster,
        running([sys.executable, "-c", READS_LATE, cluster.address, gate.path], **pipes) as program,
    ):
        wait_until(lambda: cluster.look()["queue"]["length"] == 999)
        print(file=program.stdin, flush=True)
        assert program.stdout.readline() == "busy\n"
        gate.open()
        cluster.launcher.terminate()
        assert cluster.launcher.wait(PATIENCE_S) == 0
        assert program.communicate("\n", PATIENCE_S)[0] == "1000\n"


# --- a remote worker ------------------------------------------------------------------------------


@contextmanager
def remote_worker(folder, *arguments, options=(), bytes_per_s=BYTES_PER_S):
    with (
        Worker(folder, HANDLER, arguments=arguments) as worker,
        Proxy(worker.address, bytes_per_s) as line,
        cluster_for(folder, line.address, *LONG_TIMEOUTS, *options) as cluster,
    ):
        wait_for_links(cluster, 1)
        yield worker, line, cluster.client


@pytest.mark.parametrize("end", ["stop", "stop with lanes", "replace_worker", "strict recycling"])
def test_a_remote_worker_delivers_its_last_answer(tmp_path, gate, end):
    arguments = ("--concurrency=2",) if end == "stop with lanes" else ()
    options = ("--max-requests=1", "--strict-recycling") if end == "strict recycling" else ()
    with remote_worker(tmp_path, *arguments, options=options) as (worker, _, client):
        call = begin(client, gate, replace=end == "replace_worker")
        if end.startswith("stop"):
            worker.process.terminate()
            worker.wait_for_log("stops")
        gate.open()
        assert len(call.result(PATIENCE_S)) == SIZE_BYTES


def test_a_remote_worker_delivers_six_answers_while_further_calls_arrive(tmp_path, gate):
    arguments = "--concurrency=500", f"--stop-grace={NEVER_S}s"
    large, small = ({"gate": gate.path, "size_bytes": size} for size in (8_000_000, 1))
    with remote_worker(tmp_path, *arguments, bytes_per_s=12_500_000) as (worker, line, client):
        calls, further = [client.submit(large, once=True) for _ in range(6)], []
        wait_until(lambda: runs(gate) == 6)
        gate.open()
        # The notice of the stop queues behind the answers, so the balancer keeps sending calls.
        wait_until(lambda: line.copied_bytes > 2_000_000)
        worker.process.terminate()

        def call_again():
            further.append(client.submit(small))
            time.sleep(0.005)

        wait_until(lambda: "atexit has run" in worker.log(), step=call_again)
        sizes = [call.exception(PATIENCE_S) or len(call.result()) for call in calls]
        for call in further:
            call.cancel()
        assert sizes == [large["size_bytes"]] * 6
        assert worker.process.wait(PATIENCE_S) == 0


@pytest.mark.skipif(sys.platform != "linux", reason="needs the scheduler of Linux")
@pytest.mark.parametrize("concurrency", [1, 2])
def test_an_answer_counts_if_it_arrives_with_the_notice_of_the_stop(tmp_path, gate, concurrency):
    with (
        Worker(tmp_path, HANDLER, arguments=[f"--concurrency={concurrency}"]) as worker,
        cluster_for(tmp_path, worker.address, *LONG_TIMEOUTS) as cluster,
    ):
        wait_for_links(cluster, 1)
        call = begin(cluster.client, gate, size_bytes=1)
        balancer = balancer_pid(cluster)
        os.kill(balancer, signal.SIGSTOP)
        wait_until(lambda: is_stopped(balancer))
        worker.process.terminate()
        worker.wait_for_log("stops")
        gate.open()
        assert worker.process.wait(PATIENCE_S) == 0
        let_main_thread_interrupt_others(balancer)
        os.kill(balancer, signal.SIGCONT)
        assert call.result(PATIENCE_S) == bytes(1)
        cluster.wait_for_log("has stopped cleanly")


def let_main_thread_interrupt_others(pid):
    """Make libzmq's I/O thread wait as soon as it wakes the main thread, as on a busy machine."""
    core = min(os.sched_getaffinity(pid))
    for thread in map(int, os.listdir(f"/proc/{pid}/task")):
        os.sched_setaffinity(thread, {core})
        if thread != pid:
            os.sched_setscheduler(thread, os.SCHED_IDLE, os.sched_param(0))


def test_a_remote_worker_gives_up_a_balancer_that_takes_nothing(tmp_path, gate):
    with remote_worker(tmp_path, f"--stop-grace={NEVER_S}s") as (worker, line, client):
        call = begin(client, gate)
        line.freeze()
        worker.process.terminate()
        worker.wait_for_log("stops")
        gate.open()
        assert worker.process.wait(PATIENCE_S) == 0
        assert STALLED in worker.log()
        call.cancel()


def test_a_slow_balancer_gets_no_more_than_the_stop_grace(tmp_path, gate):
    with remote_worker(tmp_path, "--stop-grace=8s", bytes_per_s=100_000) as (worker, _, client):
        call = begin(client, gate)
        worker.process.terminate()
        worker.wait_for_log("stops")
        gate.open()
        assert worker.process.wait(PATIENCE_S) == 0
        assert "raise --stop-grace to allow more" in worker.log()
        assert "atexit has run" in worker.log()
        call.cancel()
