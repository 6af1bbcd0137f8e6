"""A silent event stream sends no messages, and still ends when it must."""

import http.client

import pytest

from balancer.worker.app.exchange import SILENCE_S
from tests.support.cluster import LONG_TIMEOUTS, command_here
from tests.support.processes import is_alive
from tests.support.waiting import wait_until
from tests.support.web.event_streams import event_streams, next_event
from tests.support.web.servers import cluster

APP = "tests.system.concurrency.silent_streams_app:app"
LANES = "--concurrency", "4"
NO_RENEWAL = "--deadline-max", "2h"


def test_a_request_knows_that_its_client_has_left_before_it_asks(tmp_path):
    with cluster(APP, *LANES, *LONG_TIMEOUTS, workers=1) as server:
        with server.connect() as link:
            link.sendall(f"GET /busy?{tmp_path}/heard HTTP/1.1\r\n\r\n".encode())
            wait_until((tmp_path / "heard").exists)
        wait_until(lambda: (tmp_path / "heard").read_text() == "http.disconnect")


def test_a_silent_stream_sends_nothing():
    with (
        cluster(APP, *LANES, *NO_RENEWAL, workers=1) as server,
        event_streams(server, f"/?{8 * SILENCE_S}", 1) as [response],
    ):
        next_event(response)
        assert next_event(response) == "0"


@pytest.mark.short_limit
@pytest.mark.parametrize("options", [(), ("--try-timeout", "1.5s")])
def test_it_outlasts_every_time_limit(options):
    limits = "--deadline", "2s", "--deadline-max", "4.5s", *options
    with (
        cluster(APP, *LANES, *limits, workers=1) as server,
        event_streams(server, "/?6", 1) as [response],
    ):
        next_event(response)
        assert int(next_event(response)) > 0
        assert "timed out" not in server.cluster.log()


@pytest.mark.real_limits
def test_it_does_not_keep_a_blocked_worker_alive():
    with (
        cluster(APP, *LANES, *NO_RENEWAL, "--deadline", "2s", workers=1) as server,
        event_streams(server, "/blocks?0.5", 1) as [response],
    ):
        pid = int(next_event(response))
        with pytest.raises(http.client.IncompleteRead):
            response.read()
        wait_until(lambda: not is_alive(pid))


@pytest.mark.short_limit
def test_it_ends_one_deadline_after_a_restart():
    with (
        cluster(APP, *LANES, *NO_RENEWAL, "--deadline", "2s", workers=1) as server,
        event_streams(server, "/?0", 1) as [response],
    ):
        pid = int(next_event(response))
        command_here("restart", "--name", server.cluster.name)
        with pytest.raises(http.client.IncompleteRead):
            response.read()
        wait_until(lambda: not is_alive(pid))
