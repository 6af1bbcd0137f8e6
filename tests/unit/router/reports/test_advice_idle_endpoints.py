"""A warning is given once if requests wait for a pool while its fallback of endpoints is idle."""

from balancer.router.core.events import SlotAdded
from balancer.router.reports.advice import IdleEndpoints
from tests.support.core.story import START, Story, comes_up, request


def with_fallback(*, is_ours):
    """Return a core whose first pool is busy, and whose second pool has an idle worker."""
    story = Story(pools={"local": "a", "remote": ""})
    story.at(START, SlotAdded("b", "remote", is_ours=is_ours), *comes_up("b"), request(1))
    return story


def test_idle_endpoints_are_reported_once_when_a_request_waits():
    story, idle_endpoints = with_fallback(is_ours=False), IdleEndpoints()
    assert idle_endpoints.advice(story.core) == []
    story.at(START, request(2))
    [message] = idle_endpoints.advice(story.core)
    assert message.text.startswith("requests wait for pool 'local' while pool 'remote' is idle")
    assert idle_endpoints.advice(story.core) == []


def test_an_idle_fallback_of_the_clusters_own_workers_is_not_reported():
    story = with_fallback(is_ours=True)
    story.at(START, request(2))
    assert IdleEndpoints().advice(story.core) == []
