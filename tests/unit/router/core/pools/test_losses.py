"""However a suspect's run or a slot ends, the pool's record of losses keeps nothing of it."""

import pytest

from balancer.protocol.default_limits import Limits
from balancer.router.core.events import (
    ChunkArrived,
    Reconfigured,
    SlotRemoved,
    SlotRetired,
    SlotSpare,
    SlotVacated,
)
from balancer.router.core.pools.losses import Losses
from tests.support.core.story import (
    POOL,
    START,
    Story,
    answer,
    comes_up,
    connects,
    crashes,
    dies,
    empty,
    leaves,
    ready,
    request,
    worker_id,
)
from tests.unit.router.core.steps import answer_in

CHUNK = answer("a", 206).reply
REMOVALS = [SlotRemoved("a"), SlotRetired("a"), SlotSpare("a", POOL, is_free=False)]


def losses_of(story):
    return story.core.pools.named(POOL).losses


def with_suspect(lanes=1, **wishes):
    """Return a story whose only worker, a#2, runs the request that has crashed its first."""
    story = Story("a", lanes=lanes)
    story.at(START, request(1, **wishes), crashes("a"), connects("a#2"), ready("a#2", lanes=lanes))
    assert losses_of(story).at_risk == {"a"}
    return story


@pytest.mark.parametrize(
    ("lanes", "end"),
    [
        (1, answer("a#2")),
        (1, answer("a#2", 500)),
        (1, empty("a#2")),
        (1, ChunkArrived(worker_id("a#2"), CHUNK)),
        (4, answer_in("a#2", 1)),
        (4, ChunkArrived(worker_id("a#2")._replace(lane=1), CHUNK)),
    ],
    ids=["answer", "error", "empty", "chunk", "answer in a lane", "chunk in a lane"],
)
def test_a_reply_or_a_first_chunk_ends_the_risk(lanes, end):
    story = with_suspect(lanes, stream="s")
    story.at(START, end)
    assert vars(losses_of(story)) == vars(Losses())


def test_the_reply_of_another_lane_does_not():
    story = with_suspect(4)
    story.at(START, request(2), answer_in("a#2", 2))
    assert losses_of(story).at_risk == {"a"}


def test_a_cancelled_lane_is_at_risk_until_it_replies():
    story = with_suspect(4)
    assert story.at(START + 10) == ["cancel 1 in a#2"]
    assert losses_of(story).at_risk == {"a"}
    story.at(START + 10, answer_in("a#2", 1))
    assert vars(losses_of(story)) == vars(Losses())


def test_a_lane_that_nobody_can_end_does_not_hold_suspects_back_for_ever():
    story = Story(*"abc", lanes=4, is_ours=False, try_timeout_s=1.0)
    story.at(START, request(1))
    assert "1 <- 503" in story.at(START + 100)[-1]
    assert not losses_of(story).at_risk


@pytest.mark.parametrize("lanes", [1, 4])
@pytest.mark.parametrize(
    "events",
    [[dies("a#2"), connects("a#3")], [connects("a#3", beside_older=True)], [connects("a#3")]],
    ids=["death", "successor", "unreported death"],
)
def test_the_next_process_of_the_slot_is_not_at_risk(lanes, events):
    story = with_suspect(lanes)
    story.at(START, leaves(), *events, ready("a#3", lanes=lanes))
    assert losses_of(story).at_risk == losses_of(story).absent == set()


def test_the_reply_of_a_retired_process_does_not_clear_its_successor():
    story = Story("a")
    story.at(START, request(1), connects("a#2", beside_older=True), ready("a#2"))
    story.at(START, request(2), crashes("a#2"), *comes_up("a#3"), answer("a"))
    assert losses_of(story).at_risk == {"a"}


def test_a_vacated_slot_is_away_until_its_next_process_is_ready():
    story = with_suspect()
    story.at(START, SlotVacated(worker_id("a#2")), answer("a#2"), connects("a#3"))
    assert losses_of(story).away == {"a"}
    story.at(START, ready("a#3"))
    assert not losses_of(story).at_risk


@pytest.mark.parametrize("removal", REMOVALS, ids=lambda event: type(event).__name__)
@pytest.mark.parametrize("lanes", [1, 4])
def test_a_slot_that_has_left_the_pool_is_forgotten_although_its_process_then_crashes(
    removal, lanes
):
    story = with_suspect(lanes)
    story.at(START, removal, crashes("a#2"))
    assert vars(losses_of(story)) == vars(Losses())


@pytest.mark.parametrize("removal", REMOVALS, ids=lambda event: type(event).__name__)
def test_a_broken_slot_that_has_left_the_pool_is_forgotten(removal):
    story = Story("a")
    story.at(START, request(1), request(2), crashes("a"), *comes_up("a#2"), crashes("a#2"))
    assert losses_of(story).broken == losses_of(story).away == {"a"}
    story.at(START, removal)
    assert vars(losses_of(story)) == vars(Losses())


def test_a_reload_neither_frees_a_held_suspect_nor_loses_it():
    story = Story("a", "b")
    story.at(START, request(1), crashes("a"))
    assert story.at(START, Reconfigured(limits=Limits(), pools=(POOL,))) == []
    assert story.at(START, *comes_up("a#2")) == ["1 -> b (attempt 2)"]
