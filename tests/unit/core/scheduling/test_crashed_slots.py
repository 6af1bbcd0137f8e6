"""After a slot's second death in a row, its request waits for a slot that has not crashed."""

import pytest

from balancer.core.events import EndpointsLoading, SlotAdded, SlotRemoved
from balancer.core.vocabulary import Reason
from tests.support.core.story import POOL, Story, answer, comes_up, dies, leaves, request


def crashed_twice(**limits):
    """Return a story in which b runs request 1, and request 2 has crashed twice in the slot a."""
    story = Story("b", "a", **{"try_timeout_s": 25.0, **limits})
    story.at(1000.0, request(1, "other"), request(2))
    assert story.at(1000.1, dies("a"), *comes_up("a#2")) == ["2 -> a#2 (attempt 2)"]
    assert story.at(1000.2, dies("a#2"), *comes_up("a#3")) == []
    return story


def test_the_request_waits_for_the_busy_worker():
    story = crashed_twice()
    assert story.at(1020.0) == []
    assert story.at(1020.1, answer("b"))[-1] == "2 -> b (attempt 3)"


def test_the_slot_still_gets_new_requests_and_each_leaves_it_after_one_death():
    story = crashed_twice()
    assert story.at(1001.0, request(3)) == ["3 -> a#3 (attempt 1)"]
    assert story.at(1001.1, dies("a#3"), *comes_up("a#4")) == []


def test_after_a_reply_a_death_is_the_first_again():
    story = crashed_twice()
    story.at(1001.0, request(3), answer("a#3"), request(4))
    assert story.at(1001.1, dies("a#3"), *comes_up("a#4")) == ["4 -> a#4 (attempt 2)"]


def test_the_504_names_the_deaths():
    story = crashed_twice(try_timeout_s=100.0, deadline_s=200.0)
    story.at(1001.0, request(3, timeout_s=5.0), dies("a#3"), *comes_up("a#4"))
    story.at(1006.0)
    assert story.refusal().reason is Reason.DEADLINE
    assert "a died" in story.refusal().detail


def test_the_slot_gets_the_request_when_the_other_is_removed():
    story = crashed_twice()
    assert story.at(1001.0, leaves("other"), SlotRemoved("b"))[-1] == "2 -> a#3 (attempt 3)"


@pytest.mark.parametrize("is_ours", [True, False], ids=["local", "remote"])
def test_the_request_waits_for_a_worker_that_is_starting_also_beyond_the_grace(is_ours):
    story = Story("a", revive_grace_s=0.5)
    story.at(1000.0, SlotAdded("b", POOL, is_ours=is_ours), EndpointsLoading({"b": True}))
    story.at(1000.0, request(1), dies("a"), *comes_up("a#2"), dies("a#2"))
    assert story.at(1000.1, *comes_up("a#3")) == []
    assert story.at(1015.0) == []
    assert story.at(1015.0, *comes_up("b")) == ["1 -> b (attempt 3)"]


def test_the_request_does_not_wait_for_a_remote_worker_that_is_gone():
    story = Story("a")
    story.at(1000.0, SlotAdded("b", POOL, is_ours=False), EndpointsLoading({"b": True}))
    story.at(1000.0, request(1), dies("a"), *comes_up("a#2"), dies("a#2"), *comes_up("a#3"))
    assert story.at(1001.0, EndpointsLoading({"b": False})) == ["1 -> a#3 (attempt 3)"]
