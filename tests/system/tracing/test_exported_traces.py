"""The real OpenTelemetry SDK exports the traces of real clusters to a server of this test."""

import asyncio
import os
import random
import subprocess
import sys
from contextlib import contextmanager, suppress

import pytest
import zmq

import balancer
from balancer import AsyncClient, Client
from balancer.errors import ClusterError
from balancer.protocol.wire.client_request import encode_payload
from balancer.protocol.wire.task import Task
from balancer.protocol.wire.worker_messages import encode_batch
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.http import HttpClient
from tests.support.ports import free_address, free_port
from tests.support.processes import PROJECT
from tests.support.waiting import PATIENCE_S, wait_until
from tests.system.tracing.collector import attributes_of, collecting

JOBS = "tests.system.tracing.jobs"


@pytest.fixture(scope="module")
def collector():
    from opentelemetry import trace
    from opentelemetry.exporter.otlp.proto.http.trace_exporter import OTLPSpanExporter
    from opentelemetry.sdk.trace import TracerProvider
    from opentelemetry.sdk.trace.export import SimpleSpanProcessor

    with collecting() as collector, pytest.MonkeyPatch.context() as patch:
        patch.setenv("NO_PROXY", "127.0.0.1")
        provider = TracerProvider()
        exporter = OTLPSpanExporter(f"{collector.url}/v1/traces")
        provider.add_span_processor(SimpleSpanProcessor(exporter))
        trace.set_tracer_provider(provider)
        yield collector
        provider.shutdown()


@contextmanager
def caller():
    """Run the block in a span of the caller's own. Yield the id of its trace."""
    from opentelemetry import trace

    with trace.get_tracer(__name__).start_as_current_span("caller") as span:
        yield span.get_span_context().trace_id


@contextmanager
def connected(collector, *options):
    """Yield a cluster with a ``Client``."""
    with (
        LaunchedCluster("-w", "2", *LONG_TIMEOUTS, *options, env=collector.env) as cluster,
        Client(cluster.address, otel=True, timeout=300) as client,
    ):
        cluster.client = client
        yield cluster
    assert "Failed to detach" not in cluster.log()


@contextmanager
def serving(collector, *options):
    """Yield a cluster with a ``Client`` and an HTTP client."""
    http = HttpClient(free_port())
    with connected(collector, "--http", http.host, *options) as cluster:
        cluster.wait_for_log(http.host)
        cluster.http = http
        yield cluster


@pytest.fixture(scope="module", params=["1", "4"], ids=["alone", "lanes"])
def running(request, collector):
    with serving(collector, f"{JOBS}:Jobs", "--otel", "--concurrency", request.param) as cluster:
        yield cluster


@pytest.fixture
def cluster(running):
    running.wait_for_workers(2)
    return running


def new_traceparent(flags="01"):
    trace_id = random.SystemRandom().getrandbits(128)
    return trace_id, f"00-{trace_id:032x}-00f067aa0ba902b7-{flags}"


@pytest.mark.gate_takes_each_value
@pytest.mark.parametrize("route", ["plain", "awaited"])
def test_a_trace_has_the_caller_the_killed_attempt_and_the_next(collector, cluster, route):
    with caller() as trace_id:
        reply = cluster.client.send(["die", "answer"], route=route)
    collector.expect(
        trace_id,
        "caller",
        f"  call {route}",
        f"    lost attempt {route} 1 died !",
        f"    attempt {route} 2 answer",
        "      own",
    )
    spans = {span.name.removesuffix(f" {route}"): span for span in collector.spans_of(trace_id)}
    call, lost, second = spans["call"], spans["lost attempt"], spans["attempt"]
    assert attributes_of(lost)["failover.worker"] == reply.tried[0].worker
    assert attributes_of(second)["failover.worker"] == reply.worker
    assert attributes_of(lost)["failover.request"] == attributes_of(second)["failover.request"]
    assert call.start_time_unix_nano < lost.end_time_unix_nano < second.start_time_unix_nano
    took_ms = (lost.end_time_unix_nano - lost.start_time_unix_nano) / 1e6
    assert took_ms == pytest.approx(reply.tried[0].ms, abs=1)


def test_attempts_that_all_die_are_recorded_once_without_a_further_request(collector, cluster):
    with caller() as trace_id:
        reply = cluster.client.send(["die"], route="plain")
    assert reply.attempts > 1
    lost = [f"    lost attempt plain {n + 1} died !" for n in range(reply.attempts)]
    collector.expect(trace_id, "caller", "  call plain !", *lost)
    cluster.client.call.plain(["answer"])  # it would carry a second copy
    collector.expect(trace_id, "caller", "  call plain !", *lost)


def test_a_worker_that_declines_records_a_lost_attempt_for_good(collector):
    with (
        connected(collector, f"{JOBS}:Jobs", "--otel", "-w", "3") as cluster,
        caller() as trace_id,
    ):
        cluster.wait_for_workers(3)
        cluster.client.call.plain(["die", "decline", "answer"])
    collector.expect(
        trace_id,
        "caller",
        "  call plain",
        "    lost attempt plain 1 died !",
        "    attempt plain 2 empty",
        "    attempt plain 3 answer",
        "      own",
    )


@pytest.mark.short_limit
def test_an_attempt_that_hangs_until_the_deadline_is_recorded(collector):
    with connected(collector, f"{JOBS}:Jobs", "--otel") as cluster:
        cluster.wait_for_workers(2)
        with caller() as trace_id:
            assert cluster.client.send(["hang"], route="plain", timeout=1).status == 504
        cluster.client.call.plain(["answer"])  # it carries the lost attempt
    collector.expect(trace_id, "caller", "  call plain !", "    lost attempt plain 1 timeout !")


@pytest.mark.gate_takes_each_value
@pytest.mark.parametrize("route", ["plain", "awaited"])
def test_an_exception_is_an_event_with_its_stack(collector, cluster, route):
    with caller() as trace_id:
        reply = cluster.client.send(["raise"], route=route)
    collector.expect(trace_id, "caller", f"  call {route} !", f"    attempt {route} 1 error !")
    (span,) = [span for span in collector.spans_of(trace_id) if span.events]
    assert attributes_of(span)["failover.request"] == reply.request
    assert "in act" in attributes_of(span.events[0])["exception.stacktrace"]


@pytest.mark.gate_takes_each_value
@pytest.mark.parametrize("route", ["chunks", "awaited_chunks"])
def test_a_generator_keeps_its_span_from_chunk_to_chunk(collector, cluster, route):
    with caller() as trace_id:
        assert [*cluster.client.stream(["answer"], route=route)] == ["begun", "done"]
    attempt = f"    attempt {route} 1 answer", "      generator", "        own"
    collector.expect(trace_id, "caller", f"  stream {route}", *attempt)


def test_a_death_in_the_middle_of_a_stream_is_recorded(collector, cluster):
    with caller() as trace_id, pytest.raises(ClusterError):
        list(cluster.client.stream.chunks(["die"]))
    collector.expect(trace_id, "caller", "  stream chunks !", "    lost attempt chunks 1 died !")


def test_a_stream_that_its_caller_leaves_is_no_failure(collector, cluster):
    with caller() as trace_id:
        for _ in cluster.client.stream.endless(1):
            break
    collector.expect(trace_id, "caller", "  stream endless", "    attempt endless 1 cancelled")


def test_submit_and_map_have_spans(collector, cluster):
    with caller() as trace_id:
        assert cluster.client.submit.plain(["raise"]).exception()
        assert [*cluster.client.map.plain([["answer"]] * 2)] == ["done"] * 2
    submitted = "  call plain !", "    attempt plain 1 error !"
    mapped = ["    attempt plain 1 answer", "      own"] * 2
    collector.expect(trace_id, "caller", *submitted, "  map plain", *mapped)


def test_an_async_client_has_the_same_spans(collector, cluster):
    async def call_in_each_way():
        async with AsyncClient(cluster.address, otel=True) as client:
            await client.call.awaited(["answer"])
            with suppress(ClusterError):
                await client.submit.plain(["raise"])
            assert [one async for one in client.map.plain([["answer"]])] == ["done"]
            assert [one async for one in client.stream.plain(["answer"])] == ["done"]

    with caller() as trace_id:
        asyncio.run(call_in_each_way())
    collector.expect(
        trace_id,
        "caller",
        *("  call awaited", "    attempt awaited 1 answer", "      own"),
        *("  call plain !", "    attempt plain 1 error !"),
        *("  map plain", "    attempt plain 1 answer", "      own"),
        *("  stream plain", "    attempt plain 1 answer", "      own"),
    )


def test_a_function_over_http_continues_the_trace(collector, cluster):
    trace_id, parent = new_traceparent()
    answer = cluster.http.post("/plain", ["die", "answer"], traceparent=parent, tracestate="a=b")
    assert answer.json == "done"
    collector.expect(trace_id, "lost attempt plain 1 died !", "attempt plain 2 answer", "  own")
    assert {span.trace_state for span in collector.spans_of(trace_id)} == {"a=b"}


@pytest.mark.gate_takes_each_value
@pytest.mark.parametrize("headers", [{}, {"traceparent": "00-garbage"}])
def test_a_request_without_a_valid_trace_begins_one(collector, cluster, headers):
    request = cluster.http.post("/plain", ["raise"], **headers).json["request"]
    (span,) = [one for one in collector.spans if request in attributes_of(one).values()]
    assert not span.parent_span_id


def test_a_trace_that_is_not_sampled_has_no_spans(collector, cluster):
    trace_id, parent = new_traceparent(flags="00")
    assert cluster.http.post("/plain", ["die", "answer"], traceparent=parent).json == "done"
    assert collector.tree(trace_id) == []


@pytest.mark.gate_takes_each_value
@pytest.mark.parametrize("concurrency", ["1", "4"])
@pytest.mark.parametrize("app", ["wsgi", "asgi"])
def test_an_application_continues_the_trace(collector, app, concurrency):
    options = "--app", f"{JOBS}:{app}", "--otel", "--concurrency", concurrency
    with serving(collector, *options) as cluster:
        trace_id, parent = new_traceparent()
        assert cluster.http.get("/die/answer", traceparent=parent).text == "done"
        collector.expect(trace_id, "lost attempt 1 died !", "attempt GET 2 answer", "  own")
        trace_id, parent = new_traceparent()
        assert cluster.http.get("/raise", traceparent=parent).status == 500
        collector.expect(trace_id, "attempt GET 1 error !")
        cluster.wait_for_workers(2)
        trace_id, parent = new_traceparent()
        assert cluster.http.post("/die", 1, traceparent=parent).status == 503
        collector.expect(trace_id, "lost attempt 1 died !")


@pytest.mark.parametrize("app", ["wsgi", "asgi"])
def test_the_span_of_a_request_has_its_attributes_and_ends_with_the_response(collector, app):
    with serving(collector, "--app", f"{JOBS}:lingering_{app}", "--otel") as cluster:
        trace_id, parent = new_traceparent()
        assert cluster.http.get("/a?secret", traceparent=parent, baggage="to=me").text == "me"
        collector.expect(trace_id, "attempt GET 1 answer")
        cluster.kill(attributes_of(collector.spans_of(trace_id)[0])["failover.worker"])
    found = attributes_of(collector.spans_of(trace_id)[0])
    assert (found["url.path"], found["url.scheme"]) == ("/a", "http")
    assert found["http.response.status_code"] == 200
    assert "secret" not in str(found)


def test_a_request_and_its_calls_are_one_trace(collector):
    options = f"{JOBS}:Jobs", "--app", f"{JOBS}:calling_wsgi", "--otel", "-w", "1"
    with serving(collector, *options) as cluster:
        trace_id, parent = new_traceparent()
        assert cluster.http.post("/die/answer", 1, traceparent=parent).text == "done"
        attempts = "    lost attempt plain 1 died !", "    attempt plain 2 answer", "      own"
        collector.expect(trace_id, "attempt POST 1 answer", "  call plain", *attempts)


def test_the_spans_of_fastapi_are_below_the_attempt(collector):
    good_id, good = new_traceparent()
    bad_id, bad = new_traceparent()
    with serving(collector, "--app", f"{JOBS}:fastapi()", "--otel", "-w", "1") as cluster:
        assert cluster.http.get("/answer", traceparent=good).json == "done"
        assert cluster.http.get("/raise", traceparent=bad).status == 500
        assert cluster.http.get("/answer/untraced").json == "done"
    untraced = [one for one in collector.spans if "/answer/untraced" in attributes_of(one).values()]
    assert len({one.trace_id for one in untraced}) == 1
    tree = collector.tree(good_id)
    assert [line for line in tree if not line.startswith(" ")] == ["attempt GET 1 answer"]
    assert "own" in map(str.strip, tree)
    assert collector.tree(bad_id)[0] == "attempt GET 1 error !"


def test_a_long_tracestate_does_not_fail_the_call(cluster):
    from opentelemetry import trace

    state = trace.TraceState([(f"key{n}", "x" * 200) for n in range(25)])
    parent = trace.SpanContext(1, 1, is_remote=True, trace_state=state)
    with trace.use_span(trace.NonRecordingSpan(parent)):
        assert cluster.client.call.plain(["answer"]) == "done"


def test_each_request_of_a_batch_stays_in_its_own_trace(collector):
    options = f"{JOBS}:Together", "--otel", "-w", "1", "--batch-max", "2", "--batch-wait", "60s"
    with connected(collector, *options) as cluster:
        with caller() as first_id:
            first = cluster.client.submit("answer")
        with caller() as second_id:
            assert cluster.client.submit("raise").exception()
        assert first.result() == 2
    collector.expect(first_id, "caller", "  call", "    attempt 1 answer", "      own")
    collector.expect(second_id, "caller", "  call !", "    attempt 1 error !")


def test_requests_that_share_a_message_have_a_span_each(collector):
    """The test takes the balancer's place, because that makes batches only for quick handlers."""
    address = free_address()
    command = [sys.executable, "-m", "balancer.worker", f"{JOBS}:Jobs", "--otel", "--bind", address]
    trace_ids, parents = zip(new_traceparent(), new_traceparent(), strict=True)
    tasks = [
        Task(encode_payload([job]), id, 1, PATIENCE_S, route="plain", trace={"traceparent": parent})
        for id, job, parent in zip("ab", ["answer", "raise"], parents, strict=True)
    ]
    batch = encode_batch(tasks)
    with (
        subprocess.Popen(command, cwd=PROJECT, env=os.environ | collector.env) as worker,
        zmq.Context() as context,
        context.socket(zmq.REQ) as socket,
    ):
        try:
            socket.linger = 0
            socket.connect(address)
            socket.send_multipart(batch)
            assert socket.poll(PATIENCE_S * 1000)
        finally:
            worker.kill()
    collector.expect(trace_ids[0], "attempt plain 1 answer", "  own")
    collector.expect(trace_ids[1], "attempt plain 1 error !")


def test_an_embedded_cluster_exports_its_buffered_spans_when_it_ends(collector, monkeypatch):
    variables = collector.env | {"BUFFERS_SPANS": "1", "OTEL_BSP_SCHEDULE_DELAY": "600000"}
    for name, value in variables.items():
        monkeypatch.setenv(name, value)
    options = {"workers": 1, "otel": True, "stop_grace": "60s"}
    with balancer.Cluster(f"{JOBS}:Jobs", **options) as cluster, caller() as trace_id:
        cluster.call.plain(["die", "answer"])
    lost, second = "    lost attempt plain 1 died !", "    attempt plain 2 answer"
    collector.expect(trace_id, "caller", "  call plain", lost, second, "      own")


def test_without_the_option_no_trace_reaches_the_handler(collector):
    trace_id, parent = new_traceparent()
    known = len(collector.spans)
    with (
        serving(collector, f"{JOBS}:Jobs", "-w", "1") as cluster,
        Client(cluster.address) as client,
    ):
        assert cluster.http.post("/plain", ["answer"], traceparent=parent).json == "done"
        with caller():
            client.call.plain(["answer"])
    wait_until(lambda: len(collector.spans) >= known + 3)
    assert sorted(span.name for span in collector.spans[known:]) == ["caller", "own", "own"]
    assert not any(span.parent_span_id for span in collector.spans[known:])
    assert not collector.spans_of(trace_id)
