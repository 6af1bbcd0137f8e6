"""When a worker that stays silent after its timeout is killed."""

from balancer.core.events import SlotAdded
from tests.support.core.story import Story, answer, comes_up, dies, leaves, request
from tests.unit.core.steps import overdue_story


def test_a_silent_worker_is_killed_a_while_after_its_timeout() -> None:
    story = overdue_story("a", "b")
    story.at(1001.5, answer("b"))
    assert story.at(1003.999) == []
    assert story.at(1004.0) == ["kill a for 1"]
    assert story.at(1100.0) == []


def test_a_worker_that_replied_late_is_not_killed() -> None:
    story = overdue_story("a", "b")
    story.at(1001.5, answer("b"))
    story.at(1003.9, answer("a"))
    assert story.at(1100.0) == []


def test_a_worker_that_died_meanwhile_is_not_killed() -> None:
    story = overdue_story("a", "b")
    story.at(1001.5, answer("b"), dies("a"), *comes_up("a#2"))
    assert story.at(1100.0) == []


def test_a_timeout_below_try_timeout_does_not_kill_the_worker_earlier() -> None:
    story = Story("a", try_timeout_s=10.0, hang_kill_after_s=2.0)
    story.at(1000.0, request(1, timeout_s=0.1))
    story.at(1000.1)
    assert story.at(1011.9, answer("a")) == ["reply of a to 1 dropped"]
    assert story.at(1100.0) == []


def test_a_call_with_its_own_try_timeout_has_its_worker_killed_by_that_limit() -> None:
    story = Story("a", "b", try_timeout_s=10.0, hang_kill_after_s=2.0)
    story.at(1000.0, request(1, try_timeout_s=0.5))
    assert story.at(1000.5) == ["1 -> b (attempt 2)"]
    story.at(1000.6, answer("b"))
    assert story.at(1002.499) == []
    assert story.at(1002.5) == ["kill a for 1"]


def test_a_call_may_set_a_longer_try_timeout() -> None:
    story = Story("a", "b", try_timeout_s=1.0, hang_kill_after_s=2.0)
    story.at(1000.0, request(1, try_timeout_s=5.0))
    assert story.at(1004.999) == []
    assert story.at(1005.0) == ["1 -> b (attempt 2)"]
    assert story.at(1006.999, answer("b"))[0] == "1 <- 200 from b after 2 attempts; a timeout"
    assert story.at(1007.0) == ["kill a for 1"]


def test_a_huge_try_timeout_is_bounded_by_the_deadline() -> None:
    story = Story("a", try_timeout_s=10.0, hang_kill_after_s=2.0)
    story.at(1000.0, request(1, try_timeout_s=1e9, timeout_s=20.0))
    assert story.at(1020.0) == ["1 <- 504 deadline after 1 attempt; a timeout; may have run"]
    assert story.at(1021.999) == []
    assert story.at(1022.0) == ["kill a for 1"]


def test_a_worker_that_hangs_past_its_requests_deadline_is_killed_all_the_same() -> None:
    story = Story("a", try_timeout_s=10.0, hang_kill_after_s=2.0)
    story.at(1000.0, request(1, timeout_s=1.0))
    assert story.at(1001.0) == ["1 <- 504 deadline after 1 attempt; a timeout; may have run"]
    assert story.at(1011.999) == []
    assert story.at(1012.0) == ["kill a for 1"]


def test_a_worker_whose_client_left_is_killed_when_it_hangs() -> None:
    story = Story("a", try_timeout_s=10.0, hang_kill_after_s=2.0)
    story.at(1000.0, request(1))
    assert story.at(1001.0, leaves()) == ["1 forgotten"]
    assert story.at(1012.0) == ["kill a for 1"]


def test_a_worker_that_is_about_to_be_killed_gets_nothing_new_even_if_it_replies() -> None:
    story = overdue_story("a", "b")
    story.at(1001.5, answer("b"))
    assert story.at(1004.0, request(2), request(3)) == ["2 -> b (attempt 1)", "kill a for 1"]
    assert story.at(1004.1, answer("a")) == []
    assert story.at(1004.2, answer("b")) == ["2 <- 200 from b", "3 -> b (attempt 1)"]
    assert story.at(1004.3, dies("a"), *comes_up("a#2"), request(4)) == ["4 -> a#2 (attempt 1)"]


def test_a_worker_that_is_not_ours_is_never_killed_and_its_late_reply_frees_it() -> None:
    story = Story(try_timeout_s=1.0, hang_kill_after_s=3.0, pools={"static": ""})
    story.at(1000.0, SlotAdded("a", "static", is_ours=False), *comes_up("a"))
    story.at(1000.0, request(1))
    story.at(1001.0)
    assert story.at(1100.0) == []
    assert story.at(1100.1, answer("a"), request(2))[-1] == "2 -> a (attempt 1)"


def test_a_pause_of_the_balancer_is_not_counted_to_the_worker() -> None:
    story = Story("a", "b", try_timeout_s=1.0, hang_kill_after_s=2.0)
    story.at(1000.0, request(1))
    story.core.expire(1004.0)
    assert story.at(1004.1, answer("a")) == ["1 <- 200 from a after 2 attempts; a timeout"]
    story.at(1004.1, answer("b"))
    assert story.at(1100.0) == []
