"""A process with lanes takes requests while it has a free lane."""

import pytest

from balancer.router.core.pools.lanes import Lanes
from tests.support.core.story import START, Story, request
from tests.unit.router.core.steps import answer_in


def test_a_process_takes_as_many_requests_as_it_has_lanes_and_reuses_a_free_lane():
    story = Story("a", lanes=2)
    story.at(START, request(1), request(2), request(3))
    assert [(action.request, action.worker.lane) for action in story.actions] == [(1, 1), (2, 2)]
    assert story.at(START, answer_in("a", 1)) == ["1 <- 200 from a", "3 -> a (attempt 1)"]
    assert story.actions[-1].worker.lane == 1


def test_a_reserved_process_has_no_room():
    lanes = Lanes(2)
    assert lanes.has_room
    lanes.is_reserved = True
    assert not lanes.has_room


@pytest.mark.parametrize("cause", ["is_blocked", "is_closing", "is_stuck"])
def test_a_process_is_withdrawn_although_it_has_room(cause):
    lanes = Lanes(2)
    assert not lanes.is_withdrawn
    setattr(lanes, cause, True)
    assert (lanes.is_withdrawn, lanes.has_room) == (True, True)


def test_the_end_of_the_streams_is_never_put_off():
    lanes = Lanes(2)
    lanes.limit_streams(10.0)
    lanes.limit_streams(20.0)
    assert lanes.streams_end_at == 10.0
