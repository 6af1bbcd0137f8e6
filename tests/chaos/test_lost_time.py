"""C9 excuses a 504 only by downtime and by the request's own lost attempts."""

import pytest

from tests.chaos.checks import violations
from tests.chaos.history_builder import HistoryBuilder

AROUND_HALF = pytest.mark.parametrize(("lost_s", "found"), [(5.1, []), (4.9, ["C9"])])


@pytest.fixture
def history() -> HistoryBuilder:
    return HistoryBuilder()


def timed_out(history, *tries, at=10.0, **asked):
    """A request of 10 s ends in a 504. Each try is how it ended and its seconds."""
    history.asked(**asked)
    tried = tuple(("work-1", why) for why, _ in tries)
    tried_ms = tuple(seconds * 1000 for _, seconds in tries)
    history.replied("a", 504, "deadline", at=at, may_have_run=True, tried=tried, tried_ms=tried_ms)


@AROUND_HALF
def test_a_run_that_never_ended_lasts_until_its_process_was_gone(history, lost_s, found):
    timed_out(history)
    history.ran(begin=1.0, end=None)
    for at in (0.5, 1.0 + lost_s, 9.0):  # its pid is used three times
        history.was_gone("w1", at)
    assert history.found() == found


@AROUND_HALF
def test_a_lost_run_lasts_only_until_the_request_began_elsewhere(history, lost_s, found):
    timed_out(history)
    history.ran(begin=1.0, end=None)
    history.was_gone("w1", 9.0)
    history.ran(begin=1.0 + lost_s, end=10.5, worker="w2", attempt=2)
    assert history.found() == found


def test_a_run_whose_end_was_not_measured_adds_no_time(history):
    timed_out(history)
    history.ran(end=None)
    assert history.found() == ["C9"]


@AROUND_HALF
def test_a_cancelled_run_is_lost_and_one_that_raised_is_not(history, lost_s, found):
    timed_out(history)
    history.ran(begin=0.0, end=lost_s, answer=None)
    assert history.found() == found
    history.asked(kind="raise")
    assert history.found() == ["C9"]


@AROUND_HALF
def test_a_run_that_ended_is_lost_if_the_balancer_went_meanwhile(history, lost_s, found):
    timed_out(history)
    history.ran(begin=1.0, end=1.0 + lost_s)
    for at in (0.5, 7.0):
        history.had_outage(at, at)
    assert history.found() == ["C9"]
    history.had_outage(3.0, 3.1)
    assert history.found() == found


@pytest.mark.parametrize(("via_proxy", "found"), [(True, []), (False, ["C9"])])
def test_a_run_that_ended_is_lost_if_its_connection_went_meanwhile(history, via_proxy, found):
    timed_out(history, via_proxy=via_proxy)
    history.ran(begin=1.0, end=6.1)
    history.broke("reset", 3.0, 3.0)
    assert history.found() == found


@AROUND_HALF
def test_the_time_in_a_frozen_proxy_counts_only_for_its_clients(history, lost_s, found):
    timed_out(history, via_proxy=True)
    history.broke("blackhole", 1.0, 1.0 + lost_s)
    assert history.found() == found
    history.asked(via_proxy=False)
    assert history.found() == ["C9"]


@AROUND_HALF
def test_an_attempt_without_a_run_lasts_as_long_as_the_reply_tells(history, lost_s, found):
    timed_out(history, ("timeout", 3.0), ("empty", 1.0), ("died", lost_s - 3.0))
    assert history.found() == found


@AROUND_HALF
def test_the_parts_add_up_and_what_overlaps_counts_once(history, lost_s, found):
    timed_out(history, ("died", 2.0), via_proxy=True)
    history.ran(begin=0.0, end=None)
    history.was_gone("w1", 2.0)
    history.had_outage(1.0, 4.0)
    history.broke("blackhole", 3.0, lost_s)
    assert history.found() == found


@pytest.mark.parametrize("kind", ["crash", "hang"])
@pytest.mark.parametrize("has_run", [True, False])
@pytest.mark.parametrize(("at", "found"), [(10.0, []), (9.9, ["C9"])])
def test_a_bad_request_needs_one_lost_attempt_and_its_deadline(history, kind, has_run, at, found):
    timed_out(history, *([] if has_run else [("died", 0.01)]), kind=kind, at=at)
    if has_run:
        history.ran(end=None)
    assert history.found() == found


@pytest.mark.parametrize("kind", ["echo", "nobody", "crash", "hang"])
def test_faults_that_were_only_near_excuse_no_504(history, kind):
    timed_out(history, ("empty", 0.01), kind=kind, via_proxy=True)
    for fault in ("hang", "crash", "stop", "kill-balancer", "latency"):
        history.broke(fault, 0.0, 10.0)
    history.ran("neighbour", end=None)
    history.was_gone("w1", 9.0)
    assert history.found() == ["C9"]


def test_queue_full_is_not_excused_by_lost_attempts_or_the_proxy(history):
    history.asked(via_proxy=True)
    history.replied("a", 503, "queue_full", at=9.0, may_have_run=True)
    history.ran(end=None)
    history.was_gone("w1", 8.0)
    history.broke("blackhole", 0.0, 8.0)
    assert history.found() == ["C9"]


def test_the_violation_tells_each_part_and_what_was_tried(history):
    timed_out(history, ("timeout", 1.0), via_proxy=True)
    history.had_outage(1.0, 3.0)
    history.broke("blackhole", 2.5, 4.0)
    (violation,) = violations(history.history)
    assert "4.00 s lost (downtime 2.00 s, proxy 1.50 s, lost attempts 1.00 s)" in violation.text
    assert "tried [('work-1', 'timeout', 1000.0)]" in violation.text


@pytest.mark.parametrize(
    ("stops_first", "kind", "found"),
    [(True, "nobody", []), (False, "nobody", ["C9"]), (True, "echo", ["C9"])],
)
def test_with_stop_first_a_declined_request_waits_for_a_slot_that_hangs(
    history, stops_first, kind, found
):
    history.history.stops_first = stops_first
    timed_out(history, kind=kind)
    history.asked("b", kind="hang")
    history.ran("b", begin=1.0, end=None)
    history.was_gone("w1", 6.1)
    history.replied("b", 504, "deadline", at=10.0, may_have_run=True)
    assert history.found() == found
