"""A generator runs ahead of its reader by a bounded amount, and its chunks travel together."""

import asyncio
import datetime
import json
import os
import signal
import time
from collections.abc import Iterator
from itertools import islice
from pathlib import Path
from typing import Any

import pytest

from balancer import AsyncClient, Client, Cluster
from balancer.errors import HandlerError, Unavailable
from balancer.worker.streaming.chunk_exchange import AHEAD_BYTES_MAX, AHEAD_CHUNKS_MAX
from tests.support.clients import plain_client
from tests.support.cluster import LONG_TIMEOUTS
from tests.support.handlers.running_ahead import Jobs
from tests.support.machines.remote_worker import linked
from tests.support.waiting import PATIENCE_S, Gate, wait_until
from tests.support.web.gateway import gateway

JOBS = "tests.support.handlers.running_ahead:Jobs"
each_form = pytest.mark.parametrize("form", ["", "_async"])


@pytest.fixture(scope="module", params=[1, 4], ids=["alone", "lanes"])
def cluster(request: pytest.FixtureRequest) -> Iterator[Cluster]:
    with Cluster(
        Jobs, workers=1, concurrency=request.param, timeout=PATIENCE_S, ejection="off"
    ) as cluster:
        yield cluster


def wait_until_idle(cluster: Cluster) -> None:
    def is_idle() -> bool:
        [worker] = cluster.status()["workers"]
        return worker["state"] == "idle" and not worker["running"]

    wait_until(is_idle)


@each_form
def test_each_chunk_is_as_it_was_yielded_and_an_error_comes_last(cluster, form):
    got: list[Any] = []
    with pytest.raises(HandlerError, match="no more rows"):
        got.extend(row["n"] for row in cluster.stream(5000, route=f"changing{form}"))
    assert got == [datetime.date.fromordinal(n) if n % 2 else n for n in range(5000)]


@each_form
def test_a_blocked_step_holds_no_earlier_chunk_back(cluster, form, tmp_path):
    gate = Gate(tmp_path / "gate")
    chunks = cluster.stream(gate.path, route=f"then_blocked{form}")
    assert list(islice(chunks, 50)) == list(range(50))
    gate.open()
    assert list(chunks) == []


@each_form
@pytest.mark.parametrize("size_bytes", [1, 50_000])
def test_a_stalled_reader_stops_the_generator_at_the_limit(cluster, form, size_bytes, tmp_path):
    steps = tmp_path / "steps"
    chunks = cluster.stream([str(steps), size_bytes], route=f"counted{form}")
    next(chunks), next(chunks)
    unsent = min(AHEAD_CHUNKS_MAX, AHEAD_BYTES_MAX // size_bytes + 1)
    wait_until(lambda: steps.stat().st_size >= 2 + unsent)
    time.sleep(0.2)  # time for a generator without a limit to pass it
    assert steps.stat().st_size <= 2 + 2 * unsent  # the client has asked for one more message
    chunks.close()
    wait_until_idle(cluster)


@pytest.mark.short_limit  # the balancer must answer within STEP_S
@each_form
def test_a_slow_generator_is_closed_at_its_next_yield(cluster, form, tmp_path):
    steps = tmp_path / "steps"
    with Client(cluster.address, timeout=PATIENCE_S) as client:
        chunks = client.stream(str(steps), route=f"slow{form}")
        next(chunks), next(chunks)
        chunks.close()
        assert client.send(None, route="unknown").status == 404  # so the balancer has read "close"
        steps.touch()
        wait_until_idle(cluster)
    assert steps.read_text() == "."


@each_form
def test_a_plain_client_gets_one_chunk_for_each_message(cluster, form, tmp_path):
    steps = tmp_path / "steps"
    with plain_client(cluster.address) as client:
        replies = [client.ask([str(steps), 1], hello=True, stream="s", route=f"counted{form}")]
        replies += [client.ask(None, hello=True, next="s") for _ in range(20)]
        assert [(one["status"], one["body"]) for one in replies] == [(206, b"\0")] * 21
        assert steps.stat().st_size == 21
    wait_until_idle(cluster)


@each_form
def test_a_killed_worker_gives_a_prefix_of_the_chunks_and_then_an_error(cluster, form):
    chunks = cluster.stream(100_000, route=f"numbers{form}")
    pid, got = next(chunks), list(islice(chunks, 30_000))
    os.kill(pid, signal.SIGKILL)
    with pytest.raises(Unavailable) as raised:
        got.extend(chunks)
    assert 30_000 <= len(got) < 100_000
    assert got == list(range(len(got)))
    assert f"ended after {1 + len(got)} chunks" in str(raised.value).replace(",", "")


def test_chunks_that_travel_together_stay_within_max_body():
    with Cluster(Jobs, workers=1, max_body="2kB", timeout=PATIENCE_S) as cluster:
        assert list(cluster.stream.numbers(20_000))[1:] == list(range(20_000))


@pytest.mark.short_limit
def test_stream_idle_applies_to_each_chunk_of_a_bundle():
    def read(client: Client) -> list[int]:
        got = []
        for chunk in client.stream.numbers(3000):
            time.sleep(0.05 if 100 <= len(got) < 130 else 0)
            got.append(chunk)
        return got

    async def read_async(address: str) -> list[int]:
        got = []
        async with AsyncClient(address) as client:
            async for chunk in client.stream.numbers(3000):
                await asyncio.sleep(0.05 if 100 <= len(got) < 130 else 0)
                got.append(chunk)
        return got

    with Cluster(Jobs, workers=1, timeout=PATIENCE_S, stream_idle="1s") as cluster:
        assert read(cluster)[1:] == list(range(3000))
        assert asyncio.run(read_async(cluster.address))[1:] == list(range(3000))


def test_a_worker_with_a_key_runs_ahead_too(tmp_path: Path) -> None:
    gate = Gate(tmp_path / "gate")
    with linked(tmp_path, handler=JOBS) as (_, cluster):
        assert list(cluster.client.stream(20_000, route="numbers"))[1:] == list(range(20_000))
        chunks = cluster.client.stream(gate.path, route="then_blocked")
        assert list(islice(chunks, 50)) == list(range(50))
        gate.open()
        assert list(chunks) == []


def test_an_http_client_gets_the_chunks_before_one_that_is_not_json() -> None:
    with gateway(JOBS, "-w", "2", *LONG_TIMEOUTS) as api:
        answer = api.post_until_cut("/then_nan", 3000, Accept="application/x-ndjson")
    *chunks, error = map(json.loads, answer.body.splitlines())
    assert chunks == list(range(3000))
    assert error["pieces"] == 3000
