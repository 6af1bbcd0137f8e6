"""A lost host is no evidence against a request, and the next attempt prefers another host."""

from balancer.router.core.events import SlotAdded, WorkerConnected, WorkerLost
from tests.support.core.story import POOL, START, Story, dies, ready, request, worker_id


def on_hosts(*slots, **limits):
    """The letter of each slot is its host."""
    story = Story(pools={POOL: ""}, **limits)
    for slot in slots:
        connected = WorkerConnected(worker_id(slot), host=slot[0])
        story.at(START, SlotAdded(slot, POOL, is_ours=False), connected, ready(slot))
    return story


def test_silent_workers_cost_no_strike_and_no_budget():
    story = on_hosts("a1", "a2", "a3", "a4", strikes=1, retry_budget=0, retry_budget_per_worker=0)
    story.at(START, request(1))
    for number in (1, 2, 3):
        lost = WorkerLost(worker_id(f"a{number}"), is_silent=True)
        assert story.at(START + 2, lost) == [f"1 -> a{number + 1} (attempt {number + 1})"]
    assert story.at(START + 2, dies("a4"))[0].startswith("1 <- 500 poisoned")


def test_a_silent_worker_costs_a_suspect_no_budget():
    story = on_hosts("a1", "a2", "a3", "a4", retry_budget=1.0, retry_budget_per_worker=0)
    story.at(START, request(1, timeout_s=5), dies("a1"), dies("a2"))
    lost = WorkerLost(worker_id("a3"), is_silent=True)
    assert story.at(START, lost) == ["1 -> a4 (attempt 4)"]


def test_the_next_attempt_prefers_another_host():
    story = on_hosts("a1", "a2", "b1", "b2")
    assert story.at(START, request(1)) == ["1 -> a1 (attempt 1)"]
    assert story.at(START, dies("a1")) == ["1 -> b1 (attempt 2)"]
    assert story.at(START, request(2)) == ["2 -> a2 (attempt 1)"]
