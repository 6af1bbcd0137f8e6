"""A suspect that must run alone in a process with lanes waits outside the queue."""

import pytest

from balancer.protocol.pool_settings import PoolSettings, WorkerRange
from balancer.router.core.events import SlotRemoved, SlotSpare, WorkerBlocked
from tests.support.core.story import (
    POOL,
    Story,
    connects,
    dies,
    leaves,
    ready,
    request,
    worker_id,
)
from tests.unit.router.core.steps import answer_in, successor


def with_two_suspects(**limits) -> Story:
    """Return a story in which two processes have died while they ran the requests 1 and 2."""
    story = Story("a", lanes=4, **limits)
    suspects = request(1, size_bytes=3), request(2, size_bytes=4)
    story.at(1000.0, *suspects, dies("a"), *successor("a#2"), dies("a#2"))
    return story


def test_suspects_run_one_after_the_other() -> None:
    story = with_two_suspects()
    assert story.at(1001.0, *successor("a#3")) == ["2 -> a#3 (attempt 3)"]
    assert story.at(1002.0, answer_in("a#3", 1))[1:] == ["1 -> a#3 (attempt 3)"]


def test_after_one_try_timeout_the_suspect_of_two_kills_need_not_run_alone() -> None:
    story = with_two_suspects()
    said = story.at(1010.1, *successor("a#3"))
    assert sorted(said) == ["1 -> a#3 (attempt 3)", "2 -> a#3 (attempt 3)"]


def test_a_suspect_gets_no_process_of_its_own_while_the_pool_cannot_spare_one() -> None:
    story = Story("a", "-b", "-c", lanes=4)
    story.at(1000.0, request(1), *successor("b"), *successor("c"), dies("a"))
    assert story.at(1001.0, dies("b"), *successor("a#2")) == []
    assert story.at(1002.0, *successor("b#2")) == ["1 -> c (attempt 3)"]


def test_a_suspect_ends_when_no_worker_is_left() -> None:
    story = with_two_suspects()
    said = story.at(1001.0, SlotRemoved("a")) + story.at(1029.0)
    assert [line[:8] for line in sorted(said)] == ["1 <- 503", "2 <- 503"]


@pytest.mark.parametrize("lanes", [1, 4])
def test_a_range_starts_a_worker_for_a_suspect_that_has_no_other(lanes: int) -> None:
    settings = {POOL: PoolSettings(range=WorkerRange(1, lanes))}
    story = Story("a", lanes=lanes, settings=settings)
    story.at(1000.0, SlotSpare("b", POOL), request(1))
    story.at(1002.0, WorkerBlocked(worker_id("a"), 1, 2.0))
    said = story.at(1010.0)
    assert "kill a for 1" in said
    said += story.at(1010.3, connects("a#2"), ready("a#2", lanes=lanes))
    assert said[-1] == "start b"


def test_suspects_that_are_held_back_count_towards_the_queue_and_its_limit() -> None:
    story = with_two_suspects(queue_limit=2)
    assert (len(story.core.queue), story.core.queue.size_bytes) == (2, 7)
    assert story.at(1000.1, request(3)) == ["3 <- 503 queue_full"]
    story.at(1000.2, leaves())
    assert (len(story.core.queue), story.core.queue.size_bytes) == (0, 0)
