"""An attempt starts on a free worker, which is told its time, and has a timer of its own."""

from balancer.protocol.vocabulary import RequestId, WorkerId
from balancer.router.core.actions import Forward
from tests.support.core.story import Story, answer, request


def test_a_worker_is_told_how_much_time_is_left_and_when_not_to_begin() -> None:
    story = Story("a", deadline_s=30.0, try_timeout_s=10.0)
    story.at(1000.0, request(1))
    assert story.actions == [Forward(WorkerId("a", 1), RequestId(1), 1, 10.0, 1010.0)]
    story.at(1000.0, request(2, timeout_s=4.0))
    story.at(1001.0, answer("a"))
    assert story.actions[-1] == Forward(WorkerId("a", 1), RequestId(2), 1, 3.0, 1004.0)


def test_a_request_gets_its_worker_only_when_that_worker_is_free() -> None:
    story = Story("a", "b")
    assert story.at(1000.0, request(1), request(2), request(3)) == [
        "1 -> a (attempt 1)",
        "2 -> b (attempt 1)",
    ]
    assert len(story.core.queue) == 1
    assert story.at(1000.5, answer("b")) == ["2 <- 200 from b", "3 -> b (attempt 1)"]


def test_the_timer_of_an_earlier_attempt_does_not_end_the_next() -> None:
    story = Story("a", deadline_s=30.0, try_timeout_s=10.0)
    story.at(1000.0, request(1))
    story.at(1004.0, answer("a"), request(2))
    assert story.at(1013.5) == []
    story.at(1014.0)
    assert [tried.took_s for tried in story.failed_attempts()] == [10.0]


def test_a_shorter_try_has_an_earlier_timer() -> None:
    story = Story("a", "b", deadline_s=30.0, try_timeout_s=10.0)
    story.at(1000.0, request(1))
    story.at(1001.0, answer("a"), request(2), request(3, try_timeout_s=2.0))
    story.at(1003.0)
    assert [tried.request for tried in story.failed_attempts()] == [3]
