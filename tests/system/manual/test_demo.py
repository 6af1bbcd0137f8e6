"""The demo as a newcomer meets it: three servers that know one word each."""

from collections.abc import Iterator
from contextlib import closing

import pytest

from tests.support.clients import plain_client
from tests.support.cluster import LaunchedCluster
from tests.support.waiting import PATIENCE_S


@pytest.fixture(scope="module")
def demo() -> Iterator[LaunchedCluster]:
    with LaunchedCluster() as cluster:
        cluster.wait_for_workers(3)
        yield cluster


@pytest.mark.parametrize(
    ("word", "attempts", "body"),
    [
        ("hello", 1, "Hello, welcome to the Load Balancer."),
        ("world", 2, "World! This is server 2."),
        ("  BYE ", 3, "Goodbye! Have a great day."),
    ],
)
def test_a_word_is_answered_by_its_server_after_the_earlier_ones_declined_it(
    demo: LaunchedCluster, word: str, attempts: int, body: str
) -> None:
    with plain_client(demo.address) as client:
        reply = client.ask(word)
    assert (reply["status"], reply["body"], reply["attempts"]) == (200, body, attempts)
    assert [t["why"] for t in reply.get("tried", [])] == ["empty"] * (attempts - 1)


def test_a_word_that_every_server_declines_gets_a_503(demo: LaunchedCluster) -> None:
    with plain_client(demo.address) as client:
        reply = client.ask("invalid_input")
    assert (reply["status"], reply["reason"], reply["may_have_run"]) == (503, "exhausted", False)
    assert [t["why"] for t in reply["tried"]] == ["empty"] * 3
    assert reply["error"] == (
        "Error 503: Service Unavailable. No downstream server could process this frame."
    )


def test_from_any_directory_it_answers_a_request_that_comes_before_the_workers(tmp_path):
    cluster = LaunchedCluster(cwd=tmp_path)
    cluster.start()
    with closing(cluster), plain_client(cluster.address) as client:
        reply = client.ask("bye", timeout_ms=int(PATIENCE_S * 1000))
    assert reply["body"] == "Goodbye! Have a great day."
