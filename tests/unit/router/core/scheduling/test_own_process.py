"""Suspects run alone in a process with lanes, unless other requests need that process."""

import pytest

from balancer.router.core.events import ChunkArrived, StreamClosed
from tests.support.core.faulty_traffic import Call, FaultyTraffic, Kind, Setup
from tests.support.core.story import (
    Story,
    answer,
    dies,
    request,
    worker_id,
)
from tests.unit.router.core.steps import blocked, successor


@pytest.mark.parametrize(("blocker", "expected"), [(1, ["2 -> a#2 (attempt 2)"]), (0, [])])
def test_no_request_that_may_have_blocked_the_only_process_gets_the_next(blocker, expected) -> None:
    story = Story("a", lanes=4)
    story.at(1000.0, request(1), request(2))
    story.at(1002.0, blocked("a", blocker))
    said = story.at(1012.0) + story.at(1012.5, *successor("a#2"))
    assert [line for line in said if " -> " in line] == expected
    assert sum("503 exhausted" in line for line in said) == 2 - len(expected)


def test_the_search_leaves_the_last_running_process_of_several_to_other_requests() -> None:
    story = Story("a", "-b", lanes=4)
    story.at(1000.0, request(1), request(2), dies("a"), *successor("a#2"), dies("a#2"))
    assert story.at(1001.0, *successor("a#3"), request(3)) == ["3 -> a#3 (attempt 1)"]
    assert story.at(1002.0, *successor("b")) == ["2 -> b (attempt 3)"]


@pytest.mark.slow
@pytest.mark.parametrize(("job_s", "only_poison_fails"), [(0.2, True), (8.0, False)])
def test_a_crash_among_41_calls_costs_at_most_its_slow_neighbours(job_s, only_poison_fails) -> None:
    failed = []
    for place in range(0, 41, 4):
        calls = [Call(0.1, job_s) for _ in range(40)]
        calls.insert(place, Call(0.1, job_s / 2, Kind.CRASH))
        played = FaultyTraffic(Setup(2, lanes=64), calls).calls
        failed += [one for one in played if one.status != 200 and one.kind is Kind.GOOD]
    assert all(one.was_neighbour for one in failed)
    assert (not failed) is only_poison_fails


def test_a_suspect_waits_for_no_late_request_and_no_stream_that_has_ended() -> None:
    story = Story("a", lanes=4)
    suspects = request(1), request(2, try_timeout_s=2.0)
    story.at(1000.0, *suspects, dies("a"), *successor("a#2"), dies("a#2"))
    lane = worker_id("a#3")._replace(lane=1)
    chunk, end = (ChunkArrived(lane, answer("a", status).reply) for status in (206, 204))
    story.at(1000.0, request(3, stream="s"), *successor("a#3"), chunk)
    said = story.at(1001.0, StreamClosed(b"client", "s"), end)
    assert said[-1] == "2 -> a#3 (attempt 3)"
    assert story.at(1003.0)[-1:] == ["1 -> a#3 (attempt 3)"]
