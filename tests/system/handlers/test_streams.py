"""Results that come chunk by chunk, with real workers that fail and clients that leave."""

import asyncio
import os
import signal
import subprocess
import sys
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from balancer import AsyncClient, Client, Cluster
from balancer.client.call import PackedRequest
from balancer.client.streams import ClientStreamSteps
from balancer.errors import ClusterError, DeadlineExceeded, HandlerError, Unavailable
from balancer.protocol.wire.reply import Reply
from tests.support.clients import plain_client
from tests.support.handlers.streaming_jobs import Jobs
from tests.support.processes import running
from tests.support.waiting import NEVER_S, PATIENCE_S, wait_until, wait_until_async

ROOM_BYTES = 20_000_000


@pytest.fixture(scope="module")
def cluster() -> Iterator[Cluster]:
    """One worker: whoever holds it keeps all others waiting."""
    with Cluster(Jobs, workers=1, timeout=PATIENCE_S) as cluster:
        yield cluster


# --- what a client gets ---------------------------------------------------------------------------


@pytest.mark.parametrize("route", ["count", "count_decorated", "count_async"])
def test_the_chunks_come_in_their_order(cluster: Cluster, route: str) -> None:
    assert list(cluster.stream(100, route=route)) == list(range(100))
    assert list(cluster.stream(0, route=route)) == []
    assert cluster.call(3, route=route) == [0, 1, 2]


def test_a_handler_that_returns_its_result_gives_one_chunk(cluster: Cluster) -> None:
    assert list(cluster.stream.double(21)) == [42]


def test_an_async_client_gets_all_chunks_in_order(cluster: Cluster) -> None:
    async def read() -> list[Any]:
        async with AsyncClient(cluster.address) as client:
            return [chunk async for chunk in client.stream.count(100)]

    assert asyncio.run(read()) == list(range(100))


def test_without_workers_streams_give_the_same_chunks() -> None:
    with Cluster(Jobs, workers=0) as local:
        assert [*local.stream.count(3), *local.stream.count_async(2)] == [0, 1, 2, 0, 1]
        assert list(local.stream.double(21)) == [42]
        nested = [(a, b) for a in local.stream.count(2) for b in local.stream.count(2)]
        assert nested == [(0, 0), (0, 1), (1, 0), (1, 1)]
        with pytest.raises(HandlerError, match="ValueError: no more rows"):
            list(local.stream.fail_after(1))


def test_each_chunk_may_be_large(cluster: Cluster) -> None:
    assert [len(chunk) for chunk in cluster.stream.fill([3, 5_000_000])] == [5_000_000] * 3


def test_a_large_request_gets_a_stream_too(cluster: Cluster) -> None:
    assert list(cluster.stream.measure("x" * 100_000)) == [100_000, "x"]


def test_all_chunks_have_the_id_of_their_request(cluster: Cluster) -> None:
    about = list(cluster.stream(3, route="describe", timeout=100, try_timeout=200))
    assert len({id for id, _, _ in about}) == 1
    assert all(attempt == 1 and 100 - PATIENCE_S < left_s <= 100 for _, attempt, left_s in about)


def test_a_plain_client_can_read_a_stream(cluster: Cluster) -> None:
    with plain_client(cluster.address) as client:

        def ask(payload: Any = None, **header: Any) -> dict[str, Any]:
            return client.ask(payload, hello=True, **header)

        first = ask(2, stream="mine", route="count", id="my id")
        assert (first["status"], first["body"], first["id"]) == (206, 0, "my id")
        second = ask(next="mine")
        assert (second["status"], second["body"]) == (206, 1)
        assert ask(next="mine")["status"] == 204
        assert ask(next="mine")["reason"] == "stream_over"
        ask(2, stream=b"another", route="count")
        assert "life" in ask(close=b"another")["body"]
        assert ask(next=b"another")["reason"] == "stream_over"
        invalid = ask(2, stream=7, route="count")
        assert (invalid["status"], invalid["reason"]) == (400, "malformed")
        assert "stream must be bytes or str" in invalid["error"]


# --- errors ---------------------------------------------------------------------------------------


def chunks_and_error(chunks: Iterator[Any]) -> tuple[list[Any], ClusterError]:
    got = []
    while True:
        try:
            got.append(next(chunks))
        except ClusterError as error:
            return got, error


def test_an_exception_ends_the_stream_after_the_chunks_so_far(cluster: Cluster) -> None:
    got, error = chunks_and_error(cluster.stream.fail_after(3))
    assert (got, type(error), str(error)) == ([0, 1, 2], HandlerError, "ValueError: no more rows")
    with pytest.raises(HandlerError, match="no more rows"):
        cluster.call.fail_after(3)


def test_a_chunk_that_cannot_be_packed_ends_the_stream(cluster: Cluster) -> None:
    got, error = chunks_and_error(cluster.stream.yield_range(1))
    assert got == [1]
    assert "cannot be packed as msgpack" in str(error)
    wait_until(lambda: cluster.status()["workers"][0]["state"] == "idle")


def test_a_worker_that_dies_ends_the_stream_with_the_number_of_chunks(cluster: Cluster) -> None:
    got, error = chunks_and_error(cluster.stream.die_after(3))
    assert got in ([0], [0, 1], [0, 1, 2])  # the worker dies with the chunks that it has not sent
    assert type(error) is Unavailable
    assert f"The stream ended after {len(got)} chunk" in str(error)
    # If it dies while no chunk is asked for, no attempt has failed.
    assert error.reason == "stream_over" or [one.why for one in error.tries] == ["died"]


def test_before_the_first_chunk_another_worker_takes_over(tmp_path: Path, cluster: Cluster) -> None:
    assert list(cluster.stream.die_once(str(tmp_path / "died"))) == [0, 1, 2]


def test_a_declined_stream_has_no_worker(cluster: Cluster) -> None:
    got, error = chunks_and_error(cluster.stream.decline(1))
    assert (got, error.reason) == ([], "exhausted")
    got, error = chunks_and_error(cluster.stream.decline_late(1))
    assert (got, type(error)) == ([1], HandlerError)
    assert "raised after the first chunk" in str(error)


def test_the_timeouts_begin_again_with_each_chunk(cluster: Cluster) -> None:
    for timeout_s, limit_s in ((100, 100), (300, 200)):
        [first_at], [ends_at] = cluster.stream(
            None, route="limits", timeout=timeout_s, try_timeout=250
        )
        assert limit_s - 0.01 < ends_at - first_at < limit_s + PATIENCE_S


def test_a_chunk_that_takes_too_long_ends_the_stream() -> None:
    def end_of(route: str, **options: float) -> ClusterError:
        """Return the error after the first chunk. On a busy machine that one may be late, too."""

        def attempt() -> ClusterError | None:
            assert cluster.call(2, route="double", try_timeout=PATIENCE_S) == 4  # a worker is ready
            got, error = chunks_and_error(cluster.stream([0, NEVER_S], route=route, **options))
            return error if got == [0] else None

        return wait_until(attempt)

    with Cluster(Jobs, workers=1, ejection="off", drain_timeout=0.1) as cluster:
        assert [one.why for one in end_of("pause", try_timeout=0.2).tries] == ["timeout"]
        assert [one.why for one in end_of("pause_briefly").tries] == ["timeout"]
        assert isinstance(end_of("pause", timeout=0.2), DeadlineExceeded)


def test_a_stream_that_is_refused_after_a_chunk_may_have_run() -> None:
    steps = ClientStreamSteps(PackedRequest(b"", 1.0))
    assert list(steps.read(Reply(206, body=1, worker="jobs-1"))) == [1]
    with pytest.raises(Unavailable, match="The stream ended after 1 chunk") as raised:
        steps.read(Reply(503, error="Error 503", reason="draining"))
    assert raised.value.reply.may_have_run


def test_a_lost_balancer_ends_the_stream_with_the_number_of_chunks(tmp_path: Path) -> None:
    with Cluster(Jobs, workers=1, timeout=PATIENCE_S) as cluster:
        end = tmp_path / "end"
        chunks = cluster.stream.write_end(str(end))
        assert [next(chunks) for _ in range(3)] == [0, 1, 2]
        os.kill(balancer_pid(cluster), signal.SIGKILL)
        got, error = chunks_and_error(chunks)
        assert error.reason == "stream_over"
        assert f"The stream ended after {3 + len(got)} chunk" in str(error)
        wait_until(end.exists)
        assert cluster.call.double(2) == 4


# --- clients that want no more --------------------------------------------------------------------


@pytest.mark.parametrize("route", ["write_end", "write_end_async"])
def test_after_a_break_the_generator_is_closed_and_the_worker_is_free(
    cluster: Cluster, tmp_path: Path, route: str
) -> None:
    end = tmp_path / "end"
    for _ in cluster.stream(str(end), route=route):
        break
    assert cluster.call.double(2) == 4
    assert end.read_text().startswith("closed")


def test_after_a_break_in_a_task_the_worker_is_free(cluster: Cluster, tmp_path: Path) -> None:
    async def read() -> None:
        async with AsyncClient(cluster.address) as client:
            async for _ in client.stream.write_end(str(tmp_path / "end")):
                break
            assert await client.call.double(2) == 4

    asyncio.run(read())
    assert (tmp_path / "end").exists()


def test_a_cancelled_task_frees_the_worker_after_its_chunk(
    cluster: Cluster, tmp_path: Path
) -> None:
    async def read() -> None:
        async with AsyncClient(cluster.address, timeout=PATIENCE_S) as client:
            chunks = client.stream(
                str(tmp_path / "go"), route="wait_then_hang", try_timeout=PATIENCE_S
            )
            chunk = asyncio.ensure_future(anext(chunks))
            await wait_until_async((tmp_path / "go.begun").exists)
            chunk.cancel()
            await asyncio.wait([chunk])
            (tmp_path / "go").touch()
            assert await client.call.double(2) == 4

    pid = cluster.call.pid(None)
    asyncio.run(read())
    assert cluster.call.pid(None) == pid


READER = """
import sys
from balancer import Client
for chunk in Client(sys.argv[1]).stream.write_end(sys.argv[2]):
    print(chunk, flush=True)
    if chunk == 2:
        sys.stdin.read()
"""


def test_the_death_of_a_client_closes_the_generator(cluster: Cluster, tmp_path: Path) -> None:
    end = tmp_path / "end"
    with running(
        [sys.executable, "-c", READER, cluster.address, str(end)],
        stdin=subprocess.PIPE,
        stdout=subprocess.PIPE,
        text=True,
    ) as reader:
        assert reader.stdout is not None
        assert [reader.stdout.readline() for _ in range(3)] == ["0\n", "1\n", "2\n"]
        assert not end.exists()
    assert cluster.call.double(2) == 4
    assert end.read_text().startswith("closed after")


@pytest.mark.short_limit
def test_a_client_that_stops_reading_loses_its_stream_after_stream_idle(tmp_path: Path) -> None:
    with Cluster(Jobs, workers=1, timeout=PATIENCE_S, stream_idle="200ms") as cluster:
        end = tmp_path / "end"
        chunks = cluster.stream.write_end(str(end))
        assert next(chunks) == 0
        assert cluster.call.double(2) == 4
        assert end.exists()
        got, error = chunks_and_error(chunks)
        assert got in ([1], [])  # the client asks for one chunk ahead, unless it is too late
        assert error.reason == "stream_over"
        assert f"The stream ended after {1 + len(got)} chunk" in str(error)


# --- memory ---------------------------------------------------------------------------------------


def balancer_pid(cluster: Cluster) -> int:
    return cluster.status()["cluster"]["balancer_pid"]


def peak_bytes(pid: int) -> int:
    status = Path(f"/proc/{pid}/status").read_text()
    return 1024 * int(status.partition("VmHWM:")[2].split()[0])


def test_a_slow_reader_keeps_no_chunks_in_memory(cluster: Cluster) -> None:
    with Client(cluster.address) as client:
        pids = [os.getpid(), balancer_pid(cluster), cluster.call.pid(None)]
        for pid in pids:
            Path(f"/proc/{pid}/clear_refs").write_text("5")  # the peak begins with the present
        idle = [peak_bytes(pid) for pid in pids]
        sizes = []
        for chunk in client.stream.fill([600, 100_000]):
            time.sleep(0.001)
            sizes.append(len(chunk))
        assert sizes == [100_000] * 600
        grown = [peak_bytes(pid) - before for pid, before in zip(pids, idle, strict=True)]
        assert max(grown) < ROOM_BYTES
