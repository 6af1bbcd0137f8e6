"""A slot in which every request crashes does not get healthy requests refused."""

import pytest

from balancer.protocol.pool_settings import PoolSettings, WorkerRange
from balancer.protocol.vocabulary import Reason
from balancer.router.core.events import EndpointsLoading, SlotAdded, SlotRemoved, SlotSpare
from tests.support.core.story import (
    POOL,
    START,
    Story,
    answer,
    comes_up,
    crashes,
    dies,
    leaves,
    request,
)


def break_a(story):
    """Let two requests crash in the slot a, whose third process then is the only idle worker."""
    story.at(START, request(8, "gone"), crashes("a"), leaves("gone"), *comes_up("a#2"))
    story.at(START, request(9, "gone"), crashes("a#2"), leaves("gone"), *comes_up("a#3"))
    return story


def with_busy_b(**limits):
    story = Story("b", "a", **{"try_timeout_s": 25.0, **limits})
    assert story.at(START, request(1, "other")) == ["1 -> b (attempt 1)"]
    return story


def with_avoiding_request(**limits):
    """Return a story in which b runs request 1, and request 2 avoids the broken slot a."""
    story = break_a(with_busy_b(**limits))
    assert story.at(START, request(2)) == ["2 -> a#3 (attempt 1)"]
    assert story.at(START, crashes("a#3"), *comes_up("a#4")) == []
    return story


def test_a_request_that_has_lost_a_worker_waits_for_the_busy_one():
    story = with_avoiding_request()
    assert story.at(START + 20) == []
    assert story.at(START + 20, answer("b"))[-1] == "2 -> b (attempt 2)"


def test_the_request_takes_the_slot_as_soon_as_it_has_replied_to_another():
    story = with_avoiding_request()
    assert story.at(START, request(3)) == ["3 -> a#4 (attempt 1)"]
    assert story.at(START, answer("a#4"))[-1] == "2 -> a#4 (attempt 2)"


def test_a_reply_between_two_crashes_keeps_the_slot_sound():
    story = with_busy_b()
    story.at(START, request(8, "gone"), crashes("a"), leaves("gone"), *comes_up("a#2"))
    story.at(START, request(9), answer("a#2"), request(2))
    assert story.at(START, crashes("a#2"), *comes_up("a#3")) == ["2 -> a#3 (attempt 2)"]


@pytest.mark.parametrize("loss", [crashes, dies])
def test_one_request_does_not_break_a_slot(loss):
    story = with_busy_b()
    story.at(START, request(2), loss("a"), *comes_up("a#2"), loss("a#2"))
    assert story.at(START, answer("b")) == ["1 <- 200 from b"]


def test_a_crash_in_a_broken_slot_makes_no_suspect():
    story = break_a(with_busy_b())
    story.at(START, request(2), request(3), crashes("a#3"))
    assert story.at(START, answer("b"))[-1] == "2 -> b (attempt 2)"


def test_it_does_make_a_suspect_if_all_slots_have_crashed():
    story = break_a(with_busy_b())
    story.at(START, request(2), crashes("b"), leaves("other"), request(3), crashes("a#3"))
    assert story.at(START, *comes_up("b#2")) == ["3 -> b#2 (attempt 1)"]
    assert story.at(START, *comes_up("a#4")) == []


def test_a_broken_slot_that_is_being_replaced_holds_no_suspect_back():
    story = Story("b", "c", "a")
    story.at(START, request(1), request(2))
    break_a(story).at(START, dies("a#3"), answer("c"), crashes("b"))
    assert story.at(START, *comes_up("b#2")) == ["1 -> c (attempt 2)"]


def test_it_does_hold_a_suspect_back_if_all_slots_have_crashed():
    story = break_a(with_busy_b())
    story.at(START, dies("a#3"), crashes("b"))
    assert story.at(START, *comes_up("b#2")) == []
    assert story.at(START, *comes_up("a#4")) == ["1 -> b#2 (attempt 2)"]


def test_a_broken_slot_does_not_make_the_pool_larger():
    story = Story("b", "c", "d", "a")
    story.at(START, request(1), request(2), request(3))
    break_a(story).at(START, answer("c"))
    assert story.at(START, crashes("b")) == []


def test_after_a_second_loss_a_request_avoids_each_slot_that_has_just_crashed():
    story = Story("c", "a", "b")
    story.at(START, request(1), request(2), dies("a"), dies("b"))
    assert story.at(START, *comes_up("a#2"), *comes_up("b#2")) == []
    assert story.at(START, answer("c"))[-1] == "2 -> c (attempt 3)"


def test_the_504_names_the_death():
    story = with_avoiding_request(try_timeout_s=100.0)
    story.at(START, leaves("other"))
    story.at(START + 30)
    assert story.refusal().reason is Reason.DEADLINE
    assert "a died" in story.refusal().detail


def test_the_slot_gets_the_request_when_the_other_is_removed():
    story = with_avoiding_request()
    assert story.at(START, leaves("other"), SlotRemoved("b"))[-1] == "2 -> a#4 (attempt 2)"


def test_the_slot_gets_the_request_when_the_other_has_crashed_as_often():
    story = with_busy_b()
    story.at(START, request(2), dies("a"), *comes_up("a#2"), dies("a#2"), *comes_up("a#3"))
    said = story.at(START, dies("b"), leaves("other"), *comes_up("b#2"))
    assert said[-1].startswith("2 -> ")


def test_the_request_goes_to_a_later_pool_if_it_avoids_all_slots_of_the_first():
    story = break_a(Story(pools={"x": "a", "y": "-b"}))
    story.at(START, request(1), crashes("a#3"))
    assert story.at(START, *comes_up("a#4")) == []
    assert story.at(START, *comes_up("b")) == ["1 -> b (attempt 2)"]


def test_the_request_does_not_overflow_to_a_broken_slot():
    story = break_a(
        Story(pools={"x": "-b -c", "y": "a"}, settings={"x": PoolSettings(overflow="y")})
    )
    story.at(START, *comes_up("b"), request(1), *comes_up("c"), request(2))
    assert story.at(START, dies("b")) == []
    assert story.at(START, request(3)) == ["3 -> a#3 (attempt 1)"]


def test_a_range_starts_a_worker_for_a_request_that_avoids_its_only_one():
    story = break_a(Story("a", settings={POOL: PoolSettings(range=WorkerRange(1))}))
    story.at(START, SlotSpare("b", POOL), request(1))
    assert story.at(START, crashes("a#3"), *comes_up("a#4")) == ["start b"]
    assert story.at(START, *comes_up("b")) == ["1 -> b (attempt 2)"]


@pytest.mark.parametrize("is_ours", [True, False], ids=["local", "remote"])
def test_the_request_waits_for_a_worker_that_is_starting_also_beyond_the_grace(is_ours):
    story = break_a(Story("a", revive_grace_s=0.5))
    story.at(START, SlotAdded("b", POOL, is_ours=is_ours), EndpointsLoading({"b": True}))
    assert story.at(START, request(1), crashes("a#3"), *comes_up("a#4"))[1:] == []
    assert story.at(START + 15) == []
    assert story.at(START + 15, *comes_up("b")) == ["1 -> b (attempt 2)"]


def test_the_request_does_not_wait_for_a_remote_worker_that_is_gone():
    story = break_a(Story("a"))
    story.at(START, SlotAdded("b", POOL, is_ours=False), *comes_up("b"))
    story.at(START, EndpointsLoading({"b": True}), dies("b"))
    story.at(START, request(1), crashes("a#3"), *comes_up("a#4"))
    assert story.at(START + 1, EndpointsLoading({"b": False})) == ["1 -> a#4 (attempt 2)"]
