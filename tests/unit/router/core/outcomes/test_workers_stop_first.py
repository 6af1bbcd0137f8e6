"""With ``stop_first`` a slot is vacated before its next process starts, and none starts beside."""

import pytest

from balancer.protocol.pool_settings import PoolSettings
from balancer.router.core.events import SlotVacated
from tests.support.core.story import POOL, Story, answer, comes_up, connects, request, worker_id

STOPS_FIRST = {POOL: PoolSettings(stops_first=True)}


def test_requests_wait_for_the_next_process_of_a_vacated_slot():
    story = Story("a", settings=STOPS_FIRST)
    story.at(1000.0, request(1), request(2))
    assert story.at(1001.0, SlotVacated(worker_id("a")), request(3)) == []
    assert story.at(1002.0, answer("a")) == ["1 <- 200 from a", "a released"]
    assert story.at(1020.0, *comes_up("a#2")) == ["2 -> a#2 (attempt 1)"]


def test_an_idle_process_is_released_at_once_and_the_others_go_on():
    story = Story("a", "b", settings=STOPS_FIRST)
    assert story.at(1000.0, SlotVacated(worker_id("a"))) == ["a released"]
    assert story.at(1000.0, request(1), request(2)) == ["1 -> b (attempt 1)"]


def test_a_process_that_connects_after_its_slot_was_vacated_gets_no_request():
    story = Story("-a", settings=STOPS_FIRST)
    story.at(1000.0, request(1), SlotVacated(worker_id("a")))
    assert story.at(1000.1, connects("a")) == []
    assert story.core.pools.find(worker_id("a")) is None


@pytest.mark.parametrize(
    ("settings", "expected"), [(STOPS_FIRST, []), ({}, ["replace a", "3 -> a (attempt 1)"])]
)
def test_a_process_with_a_lane_that_ignores_its_cancellation_takes_no_new_request(
    settings, expected
):
    story = Story("a", lanes=4, settings=settings, try_timeout_s=1.0)
    story.at(1000.0, request(1, timeout_s=1.0), request(2, try_timeout_s=20.0))
    story.at(1002.0)
    assert story.at(1003.5, request(3)) == expected
