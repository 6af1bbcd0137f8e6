"""What the status says that a worker is doing."""

from balancer.router.core.events import WorkerBlocked
from balancer.router.reports.worker_activity import Activities
from tests.support.core.story import START, Story, request, worker_id


def described(story, now):
    activities = Activities({}, lambda ids: ", ".join(map(str, ids)))
    return activities.describe(story.core.pools.find(worker_id("a")), now)


def test_a_busy_worker_is_described_with_its_request_and_how_long_that_has_run():
    story = Story("a", try_timeout_s=10.0)
    assert described(story, START) == {"state": "idle"}
    story.at(START, request(7))
    expected = {"state": "busy", "request": "7", "request_age_ms": 2000, "overdue_s": -8}
    assert described(story, START + 2) == expected


def test_a_process_with_lanes_is_busy_with_any_request_and_shows_the_age_of_its_oldest():
    story = Story("a", lanes=4)
    story.at(START, request(7))
    story.at(START + 1, request(8))
    expected = {"state": "busy", "request": "7, 8", "request_age_ms": 2000}
    assert described(story, START + 2) == expected | {"running": 2, "concurrency": 4}


def test_a_blocked_loop_is_described_with_the_request_that_blocks_it():
    story = Story("a", lanes=4)
    story.at(START, request(7), request(8), WorkerBlocked(worker_id("a"), 2, 2.0))
    assert described(story, START)["why"] == "its event loop is blocked by request 8"
