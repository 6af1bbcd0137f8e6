"""How long a remote worker may be silent, and what it gets meanwhile."""

import pytest

from balancer.launcher.remote.relay import UNACKNOWLEDGED_MAX_MS
from balancer.router.core.events import SilenceChanged, WorkerUnblocked
from balancer.router.links.worker_heartbeat import BUSY_SILENCE_MAX_S, allowed_silence_s
from tests.support.core.story import Story, forwarded_to, request, worker_id
from tests.unit.router.core.steps import answer_in, blocked

WORKER = worker_id("a")


@pytest.mark.parametrize(("try_timeout_s", "busy_s"), [(1, 2), (10, 2), (100, 20), (720, 60)])
def test_only_a_busy_worker_gets_a_fifth_of_try_timeout(try_timeout_s: int, busy_s: int) -> None:
    story = Story("a", try_timeout_s=try_timeout_s, deadline_s=900, deadline_max_s=900)
    assert allowed_silence_s(story.core.silence_scale_s(WORKER)) == 2
    story.at(1000.0, request(1))
    assert allowed_silence_s(story.core.silence_scale_s(WORKER)) == busy_s


def test_the_longest_running_attempt_counts_with_its_own_limit() -> None:
    story = Story("a", lanes=4, try_timeout_s=50, deadline_s=300)
    story.at(1000.0, request(1, try_timeout_s=200), request(2, try_timeout_s=20))
    assert allowed_silence_s(story.core.silence_scale_s(WORKER)) == 40
    story.at(1001.0, answer_in("a", 1))
    assert allowed_silence_s(story.core.silence_scale_s(WORKER)) == 4


@pytest.mark.parametrize(
    ("workers", "wishes", "expected_s"),
    [
        ("a b", {"timeout_s": 15}, 3),
        ("a b", {"timeout_s": 15, "is_item": True}, 3),
        ("a b", {"timeout_s": 4}, 2),
        ("a b", {}, 48),
        ("a b", {"timeout_s": 15, "once": True}, 48),
        ("a b", {"timeout_s": 15, "exclusive": True}, 48),
        ("a", {"timeout_s": 15}, 48),
    ],
)
def test_a_request_that_can_fail_over_keeps_the_time_to_do_so(workers, wishes, expected_s) -> None:
    story = Story(*workers.split(), try_timeout_s=240, deadline_s=720, deadline_max_s=720)
    busy = worker_id(forwarded_to(story.at(1000.0, request(1, **wishes))))
    assert allowed_silence_s(story.core.silence_scale_s(busy)) == expected_s


@pytest.mark.parametrize(("silent_others", "expected_s"), [(1, 3), (2, 48)])
def test_a_worker_that_is_silent_itself_is_no_place_to_fail_over_to(silent_others, expected_s):
    story = Story("a", "b", "c", try_timeout_s=240, deadline_s=720, deadline_max_s=720)
    workers = [*map(worker_id, "abc")]
    for worker in workers:
        story.core.pools.find(worker).is_ours = False
    busy = worker_id(forwarded_to(story.at(1000.0, request(1, timeout_s=15))))
    silent = [busy, *[one for one in workers if one != busy][:silent_others]]
    away = dict.fromkeys(silent, 0.0)
    assert allowed_silence_s(story.core.silence_scale_s(busy, away)) == expected_s


def test_a_worker_gets_requests_only_when_it_is_neither_silent_nor_blocked() -> None:
    story = Story("a", lanes=4, try_timeout_s=100, deadline_s=300)
    story.at(1000.0, request(1))
    assert story.at(1002.0, SilenceChanged(WORKER, True), request(2)) == []
    assert story.at(1019.0, SilenceChanged(WORKER, False)) == ["2 -> a (attempt 1)"]
    story.at(1022.0, blocked("a", 1), SilenceChanged(WORKER, True), request(3))
    assert story.at(1025.0, SilenceChanged(WORKER, False)) == []
    assert story.at(1026.0, WorkerUnblocked(WORKER)) == ["3 -> a (attempt 1)"]


def test_a_supervisor_waits_longer_than_the_balancer() -> None:
    assert UNACKNOWLEDGED_MAX_MS > BUSY_SILENCE_MAX_S * 1000
