"""A worker's answer, or an error of its handler, ends the request."""

import pytest

from balancer.protocol.vocabulary import ClientId, RequestId
from balancer.router.core.actions import Forget, Refuse, ReplyDropped
from balancer.router.core.events import DrainStarted, Event, RequestUnreadable
from tests.support.core.story import Story, answer, leaves, request


def test_a_free_worker_gets_the_request_and_its_answer_ends_it() -> None:
    story = Story("a")
    assert story.at(1000.0, request(1)) == ["1 -> a (attempt 1)"]
    assert story.core.open_requests == 1
    assert story.at(1000.5, answer("a", value=b"\x2a")) == ["1 <- 200 from a"]
    assert story.answer().reply.value == b"\x2a"
    assert story.core.open_requests == 0


def test_an_answer_has_the_times_of_its_arrival_and_of_its_attempt() -> None:
    story = Story("a", "b", try_timeout_s=1.0, is_ours=False)
    story.at(1000.0, request(1))
    story.at(1001.0)
    (failed,) = story.failed_attempts()
    assert (failed.arrived_at, failed.took_s) == (1000.0, 1.0)
    assert story.at(1001.5, answer("a")) == ["1 <- 200 from a after 2 attempts; a timeout"]
    answered = story.answer()
    assert (answered.arrived_at, answered.started_at) == (1000.0, 1000.0), "not that of the second"


@pytest.mark.parametrize(
    ("event", "kind"),
    [
        (leaves(), Forget),
        (DrainStarted(0.0), Refuse),
        (request(2, size_bytes=1 << 40), Refuse),
        (RequestUnreadable(RequestId(2), ClientId(b"client"), "no good"), Refuse),
    ],
)
def test_a_request_that_ends_without_an_answer_reports_its_arrival_time(
    event: Event, kind: type[Refuse | Forget]
) -> None:
    story = Story("a")
    story.at(1000.0, request(1))
    story.at(1000.5, event)
    (end,) = (action for action in story.actions if isinstance(action, kind))
    assert end.arrived_at == (1000.5 if end.request == 2 else 1000.0)


def test_a_dropped_reply_has_the_start_time_of_its_attempt() -> None:
    story = Story("a")
    story.at(1000.0, request(1))
    story.at(1000.5, leaves())
    story.at(1000.75, answer("a"))
    (dropped,) = story.actions
    assert isinstance(dropped, ReplyDropped)
    assert dropped.started_at == 1000.0


def test_an_error_of_the_handler_is_an_answer_and_never_retried() -> None:
    story = Story("a", "b")
    story.at(1000.0, request(1))
    assert story.at(1000.1, answer("a", status=500)) == ["1 <- 500 from a"]
