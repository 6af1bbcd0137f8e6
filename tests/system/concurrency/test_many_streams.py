"""Many open event streams: beside ordinary requests, and at each limit."""

import json
import resource
from collections import Counter
from pathlib import Path

import pytest

from tests.support.cluster import LONG_TIMEOUTS
from tests.support.waiting import Gate, wait_until
from tests.support.web.event_streams import event_streams, next_event
from tests.support.web.gateway import gateway
from tests.support.web.servers import cluster

APP = "tests.system.concurrency.many_streams_app:app"
FUNCTION = "tests.system.concurrency.many_streams_app:values"
STREAMS = 1000

needs_descriptors = pytest.mark.skipif(
    0 <= resource.getrlimit(resource.RLIMIT_NOFILE)[1] < 4096,
    reason="the hard limit of open files is below 4,096",
)


@pytest.fixture
def gate(tmp_path, monkeypatch):
    monkeypatch.setenv("GATE", str(tmp_path / "gate"))
    return Gate(tmp_path / "gate")


@pytest.fixture(autouse=True)
def ends(tmp_path, monkeypatch) -> Path:
    path = tmp_path / "ends"
    path.touch()
    monkeypatch.setenv("ENDS", str(path))
    return path


def with_ulimit(options):
    """Return the prefix of a command that runs under this limit."""
    return "sh", "-c", f'ulimit {options} && exec "$@"', "sh"


def assert_all_end_well(responses, gate, last="last"):
    gate.open()
    assert {next_event(response) for response in responses} == {last}
    assert {response.read() for response in responses} == {b""}


@needs_descriptors
def test_ordinary_requests_are_answered_beside_1000_streams_under_a_soft_limit_of_1024(gate):
    with (
        cluster(APP, "--concurrency", "600", prefix=with_ulimit("-Sn 1024")) as server,
        event_streams(server, "/events", STREAMS) as responses,
    ):
        streams_of_pid = Counter(next_event(response) for response in responses)
        assert list(streams_of_pid.values()) == [STREAMS // 2] * 2
        for method in ("GET", "POST") * 25:
            assert server.request(method, "/").text == "ordinary"
        assert_all_end_well(responses, gate)


@needs_descriptors
def test_1000_streams_of_a_function_are_open_at_once(gate):
    options = ("-w", "2", "--concurrency", "500", *LONG_TIMEOUTS)
    with (
        gateway(FUNCTION, *options, prefix=with_ulimit("-Sn 1024")) as server,
        event_streams(server, "/", STREAMS, body="null") as responses,
    ):
        assert len({next_event(response) for response in responses}) == 2
        assert_all_end_well(responses, gate, last='"last"')


@needs_descriptors
def test_1000_silent_streams_make_room_when_their_clients_leave(gate, ends):
    with cluster(APP, "--concurrency", "500", *LONG_TIMEOUTS) as server:
        with event_streams(server, "/events", STREAMS) as responses:
            pids = {next_event(response) for response in responses}
        wait_until(lambda: ends.stat().st_size == STREAMS, what="the end of every stream")
        with event_streams(server, "/events", STREAMS) as responses:
            assert {next_event(response) for response in responses} == pids
            assert_all_end_well(responses, gate)


def test_client_limit_does_not_limit_the_streams_of_http_clients(gate):
    with (
        cluster(APP, "--concurrency", "30", "--client-limit", "8") as server,
        event_streams(server, "/events", 50) as responses,
    ):
        assert len({next_event(response) for response in responses}) == 2
        assert server.get("/").text == "ordinary"
        assert_all_end_well(responses, gate)


def test_a_stream_above_the_hard_limit_of_open_files_is_refused_with_the_fix(gate):
    with (
        cluster(APP, "--concurrency", "600", prefix=with_ulimit("-n 1024")) as server,
        event_streams(server, "/events", 400) as responses,
    ):
        assert Counter(response.status for response in responses) == {200: 341, 503: 59}
        refused = [response for response in responses if response.status == 503]
        assert {json.loads(response.read())["error"] for response in refused} == {
            "341 connections are in use: try again later, or raise the server's limit of open files"
        }
        accepted = [response for response in responses if response.status == 200]
        assert len({next_event(response) for response in accepted}) == 2
        assert_all_end_well(accepted, gate)
        wait_until(lambda: server.get("/").status == 200, what="room for a connection")


@pytest.mark.short_limit
def test_a_request_behind_streams_that_use_all_of_the_concurrency_is_told_the_fix(gate):
    with (
        cluster(APP, "--concurrency", "4", "--deadline", "3s", "--try-timeout", "2.9s") as server,
        event_streams(server, "/events", 8) as responses,
    ):
        assert len({next_event(response) for response in responses}) == 2
        assert "raise --concurrency" in server.get("/").json["error"]
        assert_all_end_well(responses, gate)
