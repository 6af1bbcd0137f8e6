"""A remote worker whose supervisor takes kill orders is killed when a local one would be."""

import pytest

from balancer.protocol.vocabulary import RequestId
from balancer.router.core.events import RequestCancelled, SlotAdded, WorkerConnected
from tests.support.core.story import POOL, Story, answer, ready, request, worker_id

START = 1000.0


def story_with(*slots, is_ours=False, takes_kill_orders=True):
    story = Story(deadline_s=300.0, deadline_max_s=300.0)
    for slot in slots:
        connected = WorkerConnected(
            worker_id(slot), has_supervisor=not is_ours, takes_kill_orders=takes_kill_orders
        )
        story.at(START, SlotAdded(slot, POOL, is_ours=is_ours), connected, ready(slot))
    return story


def kills(story, events):
    """Return the second and the text of each kill, until after the deadline."""
    return [
        (second, line)
        for second in range(310)
        for line in story.at(START + second) + story.at(START + second, *events.get(second, ()))
        if line.startswith("kill")
    ]


ENDS = {
    "its own try_timeout": ({0: [request(1, once=True, try_timeout_s=1.0)]}, 1),
    "after its deadline": ({0: [request(1, once=True, timeout_s=5.0)]}, 10),
    "the pool's try_timeout": ({0: [request(1)], 15: [answer("b")]}, 10),
    "cancelled": ({0: [request(1)], 5: [RequestCancelled(RequestId(1))]}, 5),
    "withdrawn": ({0: [request(1)], 5: [RequestCancelled(RequestId(1), stops_work=False)]}, 10),
}


@pytest.mark.parametrize("end", ENDS)
def test_a_remote_worker_is_killed_when_a_local_one_would_be(end):
    events, second = ENDS[end]
    [(at, line)] = kills(story_with("a", "b"), events)
    assert at == second
    assert line.startswith("kill a for 1")
    assert kills(story_with("a", "b", is_ours=True), events) == [(at, line)]


@pytest.mark.parametrize("end", ENDS)
def test_a_supervisor_that_takes_no_kill_orders_gets_none(end):
    assert kills(story_with("a", "b", takes_kill_orders=False), ENDS[end][0]) == []


def test_a_supervisor_is_told_the_try_timeout_of_a_call():
    story = story_with("a", takes_kill_orders=False)
    story.at(START, request(1, try_timeout_s=1.0))
    assert story.actions[0].remaining_s == 1
