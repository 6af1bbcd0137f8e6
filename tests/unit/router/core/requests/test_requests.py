"""Requests that are refused when they arrive, and when their clients should try again."""

import pytest

from balancer.protocol.pool_settings import PoolSettings
from balancer.protocol.vocabulary import Reason, RequestId
from balancer.router.core.events import DrainStarted, RequestUnreadable
from tests.support.core.story import Story, answer, empty, request


def test_an_unreadable_message_gets_its_answer_with_the_reason() -> None:
    story = Story("a")
    unreadable = RequestUnreadable(RequestId(1), request(1).client, "header: not a map")
    assert story.at(1000.0, unreadable) == ["1 <- 400 malformed"]
    assert story.refusal().detail == "header: not a map"
    assert story.core.open_requests == 0


def test_an_oversized_request_is_told_so_even_while_draining() -> None:
    story = Story("a", max_body_bytes=10)
    story.at(1000.0, DrainStarted(1.0))
    assert story.at(1000.0, request(1, size_bytes=11)) == ["1 <- 413 too_large"]


def test_a_refusal_for_lack_of_room_estimates_when_to_retry() -> None:
    story = Story("a", "b", queue_limit=1, client_limit=4)
    story.at(1000.0, request(1, "one"), request(2, "one"))
    story.at(1002.0, answer("a"), answer("b"))
    story.at(1002.0, *(request(number, "one") for number in (3, 4, 5)))
    story.at(1002.0, request(6, "two"))
    assert (story.refusal().reason, story.refusal().retry_after_s) == (Reason.QUEUE_FULL, 2.0)


@pytest.mark.parametrize("limit", [{"queue_limit": 4}, {"client_limit": 7}], ids=str)
@pytest.mark.parametrize(("route", "expected_s"), [("quick", 2.0), ("slow", 16.0)])
def test_retry_after_follows_the_pool_of_the_request(limit, route, expected_s) -> None:
    settings = {name: PoolSettings(handler_name=name) for name in ("quick", "slow")}
    story = Story(pools={"quick": "a b", "slow": "c"}, settings=settings, **limit)
    story.at(1000.0, request(1, route="quick"), request(2, route="slow"))
    story.at(1001.0, answer("b"), answer("a"))
    story.at(1008.0, answer("c"))
    routes = [*["quick"] * 5, *["slow"] * 2, route]
    story.at(1008.0, *(request(number, route=one) for number, one in enumerate(routes, 3)))
    assert story.refusal().retry_after_s == expected_s


def test_retry_after_follows_the_durations_of_requests_slowly() -> None:
    story = Story("a", client_limit=1)
    story.at(1000.0, request(1))
    story.at(1001.0, answer("a"))
    story.at(1001.0, request(2))
    story.at(1003.0, answer("a"))
    story.at(1003.0, request(3), request(4))
    assert story.refusal().reason is Reason.CLIENT_LIMIT
    assert story.refusal().retry_after_s == pytest.approx(1.0 + (2.0 - 1.0) / 64)


def test_before_the_first_reply_a_refusal_has_no_retry_after() -> None:
    story = Story("a", client_limit=1)
    story.at(1000.0, request(1), request(2))
    assert story.refusal().retry_after_s is None


def test_with_no_worker_up_retry_after_is_the_grace() -> None:
    story = Story("-a", revive_grace_s=1.5)
    story.at(1000.0, request(1))
    story.at(1001.5)
    assert (story.refusal().reason, story.refusal().retry_after_s) == (Reason.NO_WORKERS, 1.5)


def test_an_exhausted_request_gets_no_retry_after() -> None:
    story = Story("a")
    story.at(1000.0, request(1))
    story.at(1000.5, empty("a"))
    assert story.refusal().retry_after_s is None
