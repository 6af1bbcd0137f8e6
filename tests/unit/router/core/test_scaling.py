"""A pool with a range starts workers for waiting requests, and stops those that stay idle."""

from balancer.protocol.pool_settings import PoolSettings, WorkerRange
from balancer.router.core.events import IdleAnswered, SlotSpare
from tests.support.core.story import POOL, START, Story, answer, comes_up, request, worker_id


def with_spare_slots(*slots):
    """Return a pool whose lower bound is its one worker, ``a``."""
    settings = {POOL: PoolSettings(range=WorkerRange(1))}
    story = Story("a", settings=settings, scale_down_after_s=60.0)
    assert story.at(START, *(SlotSpare(slot, POOL) for slot in slots)) == []
    return story


def grown_and_idle():
    story = with_spare_slots("b")
    story.at(START, request(1), request(2), *comes_up("b"), answer("a"), answer("b"))
    return story


def test_one_worker_starts_for_each_waiting_request_up_to_the_upper_bound():
    story = with_spare_slots("b", "c")
    assert story.at(START, request(1)) == ["1 -> a (attempt 1)"]
    assert story.at(START, request(2)) == ["start b"]
    assert story.at(START, request(3)) == ["start c"]
    assert story.at(START, request(4)) == []
    assert story.at(START, *comes_up("c")) == ["2 -> c (attempt 1)"]


def test_idle_workers_are_asked_and_stopped_down_to_the_lower_bound():
    story = grown_and_idle()
    assert story.at(START + 59) == []
    assert story.at(START + 60) == ["ask b whether it can stop"]
    assert story.at(START + 60, IdleAnswered(worker_id("b"))) == ["stop b", "b released"]
    assert story.at(START + 600) == []


def test_a_worker_with_background_work_is_not_stopped():
    story = grown_and_idle()
    story.at(START + 60)
    answered = IdleAnswered(worker_id("b"), background_work="a thread")
    assert story.at(START + 60, answered) == ["ask a whether it can stop"]
