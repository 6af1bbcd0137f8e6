"""A request ends at its deadline, whether it waits or runs."""

from tests.support.core.story import Story, answer, empty, request


def test_the_deadline_includes_the_time_in_the_queue() -> None:
    story = Story("a", deadline_s=3.0)
    story.at(1000.0, request(1, timeout_s=30.0))
    story.at(1000.5, request(2))
    assert story.at(1003.0, answer("a"))[-1] == "2 -> a (attempt 1)"
    assert story.at(1003.499) == []
    assert story.at(1003.5) == ["2 <- 504 deadline after 1 attempt; a timeout; may have run"]


def test_a_request_that_expires_in_the_queue_was_never_executed() -> None:
    story = Story("a", deadline_s=1.0, try_timeout_s=5.0)
    story.at(1000.0, request(1, timeout_s=30.0), request(2))
    assert story.at(1001.0) == ["2 <- 504 deadline"]
    assert not story.refusal().may_have_run
    assert len(story.core.queue) == 0
    assert story.at(1001.5, answer("a")) == ["1 <- 200 from a"]


def test_the_deadline_counts_as_a_failed_try_for_whoever_held_the_request() -> None:
    story = Story("a", "b", try_timeout_s=2.0, replaces_killed=True)
    story.at(1000.0, request(1, timeout_s=3.0))
    story.at(1002.0)
    assert story.at(1003.0) == [
        "1 <- 504 deadline after 2 attempts; a timeout, b timeout; may have run"
    ]
    (failed,) = story.failed_attempts()
    assert (failed.worker.slot, failed.attempt, failed.took_s) == ("b", 2, 1.0)
    assert [each.took_s for each in story.refusal().tried] == [2.0, 1.0]


def test_a_reply_after_the_deadline_is_dropped_and_frees_its_worker() -> None:
    story = Story("a", deadline_s=1.0)
    story.at(1000.0, request(1))
    story.at(1001.0)
    story.at(1001.5, request(2))
    assert story.at(1002.0, answer("a")) == ["reply of a to 1 dropped", "2 -> a (attempt 1)"]


def test_when_both_are_due_the_deadline_comes_before_the_timeout() -> None:
    story = Story("a", "b", deadline_s=1.0, try_timeout_s=1.0)
    story.at(1000.0, request(1))
    assert story.at(1001.0) == [
        "1 <- 504 deadline after 1 attempt; a timeout; may have run",
        "kill a for 1",
    ]
    assert len(story.failed_attempts()) == 1


def test_a_failed_try_with_no_time_left_for_another_ends_at_the_deadline() -> None:
    story = Story("a", "b", deadline_s=1.0, try_start_min_s=0.25)
    story.at(1000.0, request(1))
    assert story.at(1000.875, empty("a")) == ["1 <- 504 deadline after 1 attempt; a empty"]


def test_next_deadline_is_the_earliest_timer_or_none() -> None:
    story = Story("a", deadline_s=30.0, try_timeout_s=10.0)
    assert story.core.next_deadline() is None
    story.at(1000.0, request(1))
    assert story.core.next_deadline() == 1010.0
    story.at(1000.5, answer("a"))
    # The worker's timer is left to see that there is nothing it waits for.
    assert story.at(1010.0) == []
    assert story.core.next_deadline() is None
