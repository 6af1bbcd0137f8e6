"""A request without a name fails over if its result is empty. A call by name gets that result."""

import pytest

from tests.support.clients import plain_client
from tests.support.cluster import LONG_TIMEOUTS, LaunchedCluster
from tests.support.waiting import wait_until
from tests.support.web.gateway import gateway

WORDS = "tests.system.routing.word_jobs"


def ask(client, word, **header):
    """Return the status and the body of the reply, and the workers that had no answer."""
    client.send(word, **header)
    reply = client.receive()
    empty = [one["worker"] for one in reply.get("tried", ()) if one["why"] == "empty"]
    return reply["status"], reply.get("body"), empty


def test_three_handlers_that_return_none_play_the_scene_of_the_demo():
    handlers = [f"{WORDS}:{name}" for name in ("greet", "locate", "part")]
    with (
        LaunchedCluster(*handlers, "--no-restart", *LONG_TIMEOUTS) as cluster,
        plain_client(cluster.address) as client,
    ):
        cluster.wait_for_workers(3)
        assert ask(client, "hello") == (200, "Hello", [])
        assert ask(client, "world") == (200, "World", ["greet-1"])
        assert ask(client, "bye") == (200, "Goodbye", ["greet-1", "locate-1"])
        assert ask(client, "other") == (503, None, ["greet-1", "locate-1", "part-1"])
        cluster.kill("locate-1")
        wait_until(lambda: "SIGKILL" in cluster.log(), what="the death in the log")
        assert ask(client, "bye") == (200, "Goodbye", ["greet-1"])
        assert ask(client, "world") == (503, None, ["greet-1", "part-1"])


@pytest.mark.needs("httptools")
def test_three_workers_are_asked_without_a_name_and_one_by_name():
    with (
        gateway(f"{WORDS}:greet", "-w", "3", *LONG_TIMEOUTS, workers=3) as http,
        plain_client(http.cluster.address) as client,
    ):
        for header in {}, {"route": ""}:
            status, _, empty = ask(client, "other", **header)
            assert (status, sorted(empty)) == (503, ["greet-1", "greet-2", "greet-3"])
        assert ask(client, "other", route="greet") == (200, None, [])
        unnamed, named = http.post("/", "other"), http.post("/greet", "other")
        assert (unnamed.status, unnamed.headers["x-attempts"]) == (503, "3")
        assert (named.status, named.json, named.headers["x-attempts"]) == (200, None, "1")
