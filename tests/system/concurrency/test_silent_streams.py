"""A silent event stream sends no messages, and still ends when it must."""

import asyncio
import http.client
import os
import time
from pathlib import Path

import pytest

from balancer.worker.app.exchange import SILENCE_S, Exchange
from tests.support.cluster import LONG_TIMEOUTS, command_here
from tests.support.processes import is_alive
from tests.support.waiting import NEVER_S, wait_until, wait_until_async
from tests.support.web.event_streams import event_streams, next_event
from tests.support.web.servers import cluster

APP = f"{__name__}:app"
LANES = "--concurrency", "4"
NO_RENEWAL = "--deadline-max", "2h"


async def app(scope, receive, send):
    """Send the pid. After the seconds in the query, send how many messages have left meanwhile."""

    async def event(value):
        body = f"data: {value}\n\n".encode()
        await send({"type": "http.response.body", "body": body, "more_body": True})

    assert scope["type"] == "http"
    await receive()
    if scope["path"] == "/busy":
        return await wait_without_listening(receive, Path(scope["query_string"].decode()))
    await send({"type": "http.response.start", "status": 200})
    await event(os.getpid())
    sent, original = [], Exchange._send
    Exchange._send = lambda *arguments: (sent.append(1), original(*arguments))
    await asyncio.sleep(float(scope["query_string"]))
    if scope["path"] == "/blocks":
        time.sleep(NEVER_S)
    await event(len(sent))
    await receive()


async def wait_without_listening(receive, file):
    file.touch()
    await wait_until_async(lambda: receive.__self__._exchange.client_has_left)
    file.write_text((await receive())["type"])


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


def test_it_does_not_keep_a_blocked_worker_alive():
    with (
        cluster(APP, *LANES, *NO_RENEWAL, "--deadline", "2s", workers=1) as server,
        event_streams(server, "/blocks?0.5", 1) as [response],
    ):
        pid = int(next_event(response))
        with pytest.raises(http.client.IncompleteRead):
            response.read()
        wait_until(lambda: not is_alive(pid))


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
