"""FastAPI, Flask and Django export the same spans of their own with and without ``--otel``.

OpenTelemetry's instrumentations pin an older SDK than the other tests use, so CI runs this file in
another virtual environment.
"""

import json

import pytest

from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.http import HttpClient
from tests.support.ports import free_port

pytestmark = pytest.mark.real_programs

TRACE, SPAN = "5a" * 15, "6b" * 8
CALLERS = [
    {},
    {"traceparent": f"00-{TRACE}01-{SPAN}-01", "tracestate": "a=b", "baggage": "tenant=acme"},
    {"traceparent": f"00-{TRACE}02-{SPAN}-00"},
    {"b3": f"{TRACE}03-{SPAN}-1"},
]
STATUSES = {"success": 200, "error": 500, "stream": 200, "skipped": 200}
CLIENT_PORTS = ("net.peer.port", "client.port")


def spans_of(app, http, file, *options):
    env = {"SPANS": str(file), "OTEL_PROPAGATORS": "tracecontext,baggage,b3"}
    options = (*options, "-w", "1", "--http", http.host, "--stop-grace", "60s", *LONG_TIMEOUTS)
    with LaunchedCluster(
        "--app", f"tests.system.tracing.instrumented_apps:{app}()", *options, env=env
    ):
        for headers in CALLERS:
            assert {one: http.get(f"/{one}", **headers).status for one in STATUSES} == STATUSES
    return [json.loads(line) for line in file.read_text().splitlines()]


def compared(spans):
    """Return what the application's spans have apart from times and random ids."""
    own = [span for span in spans if not span["name"].startswith("attempt")]
    names = {span["context"]["span_id"]: span["name"] for span in own}

    def fields(span):
        trace_id, state = span["context"]["trace_id"], span["context"]["trace_state"]
        attributes = {k: v for k, v in span["attributes"].items() if k not in CLIENT_PORTS}
        place = trace_id if TRACE in trace_id else "new", state, names.get(span["parent_id"])
        events = [event["name"] for event in span["events"]]
        return json.dumps([span["name"], span["kind"], span["status"], place, attributes, events])

    return sorted(map(fields, own))


@pytest.mark.parametrize("concurrency", ["1", "4"])
@pytest.mark.parametrize("app", ["fastapi", "flask", "django"])
def test_the_option_only_adds_attempts(tmp_path, app, concurrency):
    http, options = HttpClient(free_port()), ("--concurrency", concurrency)
    plain = spans_of(app, http, tmp_path / "plain", *options)
    traced = spans_of(app, http, tmp_path / "traced", *options, "--otel")
    assert compared(traced) == compared(plain)
    # One caller is not sampled, and the sampler skips one request without a trace.
    assert sum(span["kind"] == "SpanKind.SERVER" for span in traced) == 11
    assert sum(span["attributes"].get("tenant") == "acme" for span in traced) == 4
    assert sum(span["name"] == "attempt GET" for span in traced) == 12
    attempts = {span["context"]["span_id"] for span in traced if span["name"] == "attempt GET"}
    below = [span["context"]["trace_id"] for span in traced if span["parent_id"] in attempts]
    assert below == [f"0x{TRACE}01"] * 4
