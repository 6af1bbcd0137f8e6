"""A pool is reported if all its workers wait for calls that only this pool can answer."""

from balancer.router.reports.advice import InnerCalls
from tests.support.core.story import START, Story, request


def test_a_pool_is_deadlocked_only_when_every_worker_waits_for_an_inner_call():
    story, calls = Story("a", "b"), InnerCalls(lambda id: id)
    story.at(START, request(1), request(2), request(3, outer=1))
    assert calls.advice(story.core, START) == []
    assert not calls.was_deadlocked([1])
    story.at(START, request(4, outer=2))
    [message] = calls.advice(story.core, START)
    assert message.fields == {"event": "deadlocked", "pool": "echo"}
    assert [calls.was_deadlocked([id]) for id in (1, 2, 3)] == [True, True, False]


def test_a_deadlock_is_reported_once_a_minute():
    story, calls = Story("a"), InnerCalls(lambda id: id)
    story.at(START, request(1), request(2, outer=1))
    assert [len(calls.advice(story.core, START + after_s)) for after_s in (0, 59, 61)] == [1, 0, 1]
