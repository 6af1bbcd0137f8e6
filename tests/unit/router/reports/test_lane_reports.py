"""The log, the status and the traces of workers with lanes, on the real core."""

from typing import Any

import pytest

from balancer.protocol.default_limits import Limits
from balancer.protocol.vocabulary import END_STATUS, Outcome, RequestId, WorkerId, WorkerReply
from balancer.router.core import events as ev
from tests.unit.router.reports.watched_core import CLIENT, FIRST, Watched

SECOND = WorkerId("a-2", 1)


def test_a_process_with_any_request_is_busy_and_shows_its_oldest() -> None:
    pool = Watched()
    assert pool.worker("state", "running", "concurrency") == ("idle", 0, 64)
    for second in range(5):
        pool.wait_until(second)
        pool.ask()
    assert pool.worker("state", "running", "concurrency") == ("busy", 5, 64)
    assert pool.worker("request", "request_age_ms") == ("1, 2, 3, 2 more", 4000)
    assert list(pool.status()["workers"]) == ["a-1"]


def test_a_worker_without_lanes_has_no_new_figures() -> None:
    pool = Watched(lanes=1)
    pool.ask()
    assert pool.worker("state", "running", "concurrency") == ("busy", None, None)


def test_busy_time_is_the_time_with_at_least_one_request() -> None:
    pool = Watched()
    long = pool.ask()
    for second in (2, 4):
        pool.wait_until(second)
        short = [pool.ask() for _ in range(10)]
        pool.wait_until(second + 1)
        for request in short:
            pool.answer(request)
    pool.wait_until(6)
    pool.answer(long)
    pool.wait_until(8)
    last = pool.ask()
    pool.wait_until(9)
    pool.answer(last)
    assert pool.worker("busy_ms", "served") == (7000, 22)


def test_a_request_in_a_lane_has_a_running_attempt() -> None:
    pool = Watched()
    pool.ask()
    query: Any = {"request": str(pool.ask())}
    (trace,) = pool.monitoring.trace(pool.core, query, pool.now, 0.0)
    assert [(one["worker"], one["ended"]) for one in trace["tries"]] == [("a-1", "running")]


def test_a_death_with_many_requests_is_counted_once_and_logged_for_the_first() -> None:
    pool = Watched()
    requests = [pool.ask() for _ in range(50)]
    pool.add(SECOND)
    pool.tell(ev.WorkerLost(FIRST, undelivered_lanes=(2, 4)))
    for request in requests:
        pool.answer(request)
    assert [line.split()[1] for line in pool.lines] == ["1", "2", "1", "2"]
    assert pool.lines[0].endswith("(attempt 2); the same failure hit 47 more requests")
    assert pool.lines[1].endswith("the same failure hit 1 more request")
    assert pool.worker("died") == (1,)
    assert pool.status()["pools"][1]["tries"]["died"] == 48


def test_a_death_with_many_streams_has_two_lines() -> None:
    pool = Watched()
    for _ in range(50):
        pool.open_stream()
    pool.tell(ev.WorkerLost(FIRST))
    assert len(pool.lines) == 2
    assert pool.status()["totals"]["by_reason"] == {"stream_over": 50}


def test_a_cancellation_and_one_that_is_ignored_are_logged() -> None:
    pool = Watched()
    pool.open_stream()
    pool.ask()
    pool.wait_until(Limits().try_timeout_s + Limits().cancel_grace_s)
    assert (
        "request 2 hangs in a-1 and is cancelled; "
        "if requests need this long, set --try-timeout above your longest job"
    ) in pool.lines
    assert pool.lines[-1].startswith("worker a-1 cannot cancel request 2,")


def test_a_cancellation_by_the_client_is_not_logged() -> None:
    pool = Watched()
    pool.tell(ev.RequestCancelled(RequestId(pool.ask())))
    assert pool.lines == []


def test_a_blocked_loop_is_in_the_log_and_in_the_status() -> None:
    pool = Watched()
    pool.ask()
    blocker = pool.ask()
    pool.tell(ev.WorkerBlocked(FIRST, pool.holders[blocker].lane, 2.0))
    assert pool.lines[0].startswith("the event loop of a-1 has been blocked by request 2 for 2")
    assert pool.worker("state", "why") == ("overdue", "its event loop is blocked by request 2")
    pool.tell(ev.WorkerUnblocked(FIRST))
    assert pool.lines[-1] == "the event loop of a-1 runs again"
    assert pool.worker("state", "why") == ("busy", None)


def test_the_streams_of_a_killed_process_end() -> None:
    pool = Watched()
    pool.open_stream()
    pool.tell(ev.WorkerBlocked(FIRST, 0, 2.0))
    pool.wait_until(80)  # the stream is idle, and the worker does not end it
    assert pool.worker("state") == ("down",)
    assert pool.status()["totals"]["open"] == 0


@pytest.mark.parametrize(("lanes", "fix"), [(1, "set --concurrency N"), (3, "above 3")])
def test_requests_that_wait_only_for_streams_get_advice_once_a_minute(lanes: int, fix: str) -> None:
    pool = Watched(lanes)
    streams = [pool.open_stream() for _ in range(lanes)]
    advised_at = []
    for second in range(70):
        pool.wait_until(second)
        for stream in streams:
            pool.tell(ev.StreamKept(CLIENT, str(stream)))
        if second >= 5:
            pool.ask()
        for line in pool.advice():
            assert line.startswith("requests wait because streams occupy all workers of pool 'a'")
            assert fix in line
            advised_at.append(second)
    assert advised_at == [5, 65]


def test_young_streams_and_other_requests_get_no_advice() -> None:
    pool = Watched(lanes=2)
    pool.open_stream()
    pool.open_stream()
    pool.ask()
    assert pool.advice() == []
    pool.tell(ev.StreamClosed(CLIENT, "2"))
    pool.tell(ev.ChunkArrived(pool.holders[2], WorkerReply(Outcome.ANSWER, END_STATUS)))
    pool.ask()
    pool.wait_until(5)
    assert pool.status()["queue"]["length"] == 1
    assert pool.advice() == []


@pytest.mark.parametrize("leaving", [ev.SlotRetired("a-1"), ev.WorkerClosing(FIRST)], ids=repr)
def test_a_process_that_is_to_stop_keeps_its_streams_for_30_s(leaving: ev.Event) -> None:
    pool = Watched()
    pool.tell(ev.Reconfigured(Limits(has_default_deadline=True), ("a",), {}))
    streams = [pool.open_stream() for _ in range(10)]
    pool.tell(leaving)
    pool.wait_until(29)
    pool.tell(ev.StreamKept(CLIENT, str(streams[0])))
    assert pool.status()["totals"]["open"] == 10
    pool.wait_until(30)
    pool.tell(ev.StreamKept(CLIENT, str(streams[0])))
    for stream in streams[1:]:
        pool.tell(ev.ChunkAsked(pool.arrival(), str(stream)))
    assert pool.status()["totals"]["by_reason"] == {"stream_over": 10}
    assert pool.lines == [
        "an old process of a-1 has to stop, so its open streams are cut off; if they must finish, "
        "set --try-timeout above your longest job"
    ]
