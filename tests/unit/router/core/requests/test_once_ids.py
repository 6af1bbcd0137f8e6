"""A request marked ``once`` that comes again under the same id is never taken in twice."""

import pytest

from balancer.protocol.vocabulary import NotEntered, Outcome, WorkerReply
from balancer.router.core.events import OnceIdsRestored, ReplyArrived
from tests.support.core.story import Story, answer, leaves, request, worker_id


def test_a_repeated_once_id_is_refused_while_the_first_is_open_and_after() -> None:
    story = Story("a")
    story.at(1000.0, request(1, once=True, id=b"x"))
    refused = "2 <- 409 duplicate; may have run"
    assert story.at(1000.1, request(2, "other", once=True, id=b"x")) == [refused]
    story.at(1000.2, answer("a"))
    assert story.at(1000.3, request(3, once=True, id=b"x")) == [refused.replace("2", "3", 1)]


def test_another_id_or_a_request_without_once_is_no_duplicate() -> None:
    story = Story("a", "b", "c")
    story.at(1000.0, request(1, once=True, id=b"x"))
    assert story.at(1000.1, request(2, once=True, id=b"y")) == ["2 -> b (attempt 1)"]
    assert story.at(1000.2, request(3, id=b"x")) == ["3 -> c (attempt 1)"]


def test_a_once_request_that_did_not_run_may_be_sent_again() -> None:
    story = Story("a")
    story.at(1000.0, request(1, "other"), request(2, once=True, id=b"x"), leaves())
    assert story.at(1000.1, request(3, once=True, id=b"x"), answer("a"))[-1] == "3 -> a (attempt 1)"


@pytest.mark.parametrize(
    ("earlier", "kind", "is_used_up"),
    [
        (Outcome.EXPIRED, NotEntered, False),
        (Outcome.EXPIRED, WorkerReply, True),
        (Outcome.EMPTY, NotEntered, True),
    ],
)
def test_a_400_frees_the_id_only_if_no_attempt_entered_a_function(
    earlier: Outcome, kind: type[WorkerReply], is_used_up: bool
) -> None:
    story = Story("a", "b")
    story.at(1000.0, request(1, once=True, id=b"x"))
    story.at(1000.1, ReplyArrived(worker_id("a"), WorkerReply(earlier)))
    assert "400" in story.at(1000.2, ReplyArrived(worker_id("b"), kind(Outcome.ANSWER, 400)))[0]
    assert ("409" in story.at(1000.3, request(2, once=True, id=b"x"))[0]) == is_used_up


def test_the_oldest_ids_are_forgotten() -> None:
    story = Story("a", once_ids_limit=2)
    for number in (1, 2, 3):
        story.at(1000.0, request(number, once=True, id=str(number)), answer("a"))
    assert "409" in story.at(1000.1, request(4, once=True, id="2"))[0]
    assert story.at(1000.2, request(5, once=True, id="1")) == ["5 -> a (attempt 1)"]


def test_a_once_id_stays_known_when_a_plain_request_with_that_id_ends() -> None:
    story = Story("a")
    story.at(1000.0, request(1, once=True, id=b"x"))
    assert story.at(1000.1, request(2, "other", id=b"x"), leaves("other")) == ["2 forgotten"]
    assert "409" in story.at(1000.2, request(3, once=True, id=b"x"))[0]


def test_a_reused_once_id_stays_known_when_its_earlier_request_ends() -> None:
    story = Story("-a", once_ids_limit=1, revive_grace_s=10.0)
    story.at(1000.0, request(1, "other", once=True, id="1"), request(2, once=True, id="2"))
    story.at(1000.1, request(3, once=True, id="1"), leaves("other"))
    assert "409" in story.at(1000.2, request(4, once=True, id="1"))[0]


def test_a_once_id_restored_from_an_earlier_balancer_is_refused() -> None:
    story = Story("a")
    assert story.at(1000.0, OnceIdsRestored((b"x", "y"))) == []
    for number, id in ((1, b"x"), (2, "y")):
        refused = f"{number} <- 409 duplicate; may have run"
        assert story.at(1000.1, request(number, once=True, id=id)) == [refused]
    assert story.at(1000.2, request(3, id=b"x")) == ["3 -> a (attempt 1)"]


def test_the_oldest_restored_ids_are_forgotten_above_the_limit() -> None:
    story = Story("a", once_ids_limit=2)
    story.at(1000.0, OnceIdsRestored(("1", "2", "3")))
    assert "409" in story.at(1000.1, request(1, once=True, id="2"))[0]
    assert story.at(1000.2, request(2, once=True, id="1")) == ["2 -> a (attempt 1)"]


def test_a_restored_id_stays_known_when_a_plain_request_with_that_id_ends() -> None:
    story = Story("-a", revive_grace_s=10.0)
    story.at(1000.0, OnceIdsRestored((b"x",)), request(1, "other", id=b"x"), leaves("other"))
    assert "409" in story.at(1000.1, request(2, once=True, id=b"x"))[0]
