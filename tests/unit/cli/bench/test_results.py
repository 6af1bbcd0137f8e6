"""How a bench counts: every request once, latencies to the microsecond, slots of time."""

import random
from collections import Counter
from itertools import pairwise

import pytest

from balancer.cli.bench.results import INTERRUPTED, SLOTS_MAX, Latencies, RunStats, Timeline
from balancer.protocol.wire.reply import Reply, Try

SHARES = (0.5, 0.9, 0.99, 0.999)


def latencies(*latencies_s: float) -> Latencies:
    noted = Latencies()
    for latency_s in latencies_s:
        noted.record(latency_s)
    return noted


# --- latencies ----------------------------------------------------------------------------------


def test_percentiles_are_those_of_the_sorted_list() -> None:
    dice = random.Random(7)
    sample = [round(dice.lognormvariate(-6, 0.6), 6) for _ in range(1000)]
    ordered = sorted(sample)
    assert max(sample) < 0.1
    wanted = [ordered[rank - 1] for rank in (500, 900, 990, 999)]
    assert latencies(*sample).percentiles_s(SHARES) == wanted


def test_percentiles_work_with_two_one_or_no_latencies() -> None:
    assert latencies(0.003).percentiles_s(SHARES) == [0.003] * 4
    assert latencies(0.001, 0.002).percentiles_s(SHARES) == [0.001, 0.002, 0.002, 0.002]
    assert latencies().percentiles_s(SHARES) == []


def test_a_percentile_counts_whole_requests() -> None:
    hundred = latencies(*(number / 1000 for number in range(100)))
    assert hundred.percentiles_s((0.07, 0.99)) == [0.006, 0.098]  # 0.07 x 100 is above 7


def test_the_maximum_and_the_mean_are_exact() -> None:
    noted = latencies(0.25, 12.3456789)
    assert noted.max_s == 12.3456789
    assert noted.mean_s() == pytest.approx((0.25 + 12.3456789) / 2)
    assert latencies().mean_s() == 0.0


def test_long_latencies_are_kept_to_four_digits() -> None:
    for latency_s in (0.1, 0.123456, 1.23456, 9.99999, 12.3456, 299.999):
        [found_s] = latencies(latency_s).percentiles_s((0.5,))
        assert found_s == pytest.approx(latency_s, rel=1e-3)
        assert found_s <= latency_s + 1e-9


@pytest.mark.parametrize("close_s", [(0.123411, 0.123489), (12.3411, 12.3489)])
def test_long_latencies_that_are_close_share_a_counter(close_s: tuple[float, float]) -> None:
    """So the memory does not grow with the number of requests."""
    lower_s, upper_s = latencies(*close_s).percentiles_s((0.5, 0.99))
    assert lower_s == upper_s


def test_classes_include_their_upper_limit() -> None:
    noted = latencies(0.001, 0.0011, 0.002, 5.0)
    assert noted.classes((0.001, 0.002)) == Counter({0: 1, 1: 2, 2: 1})


# --- the stats ----------------------------------------------------------------------------------


def stats_of(*replies: Reply, sent: int = 0, is_answer: bool = True) -> RunStats:
    stats = RunStats(duration_s=10.0)
    stats.sent = sent or len(replies)
    for reply in replies:
        stats.record_end(1.0, 0.01, reply, is_answer=is_answer)
    return stats


def test_every_request_is_counted_once() -> None:
    stats = stats_of(Reply(200), Reply(503, reason="exhausted"), Reply(503, reason="draining"))
    stats.sent += 4
    stats.record_end(2.0, 1.0, Reply(504, reason="deadline"), is_answer=False)
    assert stats.open_now == 3
    stats.record_interrupted()
    assert stats.answers == {(200, ""): 1, (503, "exhausted"): 1, (503, "draining"): 1}
    assert stats.unanswered == {"deadline": 1, INTERRUPTED: 3}
    assert stats.sent == stats.answered + stats.unanswered.total() == 7
    assert (stats.ok.count, stats.failed.count) == (1, 3)


def test_an_interruption_without_open_requests_counts_none_as_unanswered() -> None:
    stats = stats_of(Reply(200))
    stats.record_interrupted()
    assert stats.unanswered == {}


def test_a_reply_made_by_the_client_counts_as_failed_and_not_as_answered() -> None:
    stats = stats_of(Reply(200), is_answer=False)
    assert (stats.answered, stats.ok.count, stats.failed.count) == (0, 0, 1)


def test_failed_tries_are_counted_by_what_ended_them() -> None:
    died, empty = Try("a-1", "died", 3.0), Try("a-2", "empty", 1.0)
    missed = Try("a-1", "undelivered", 3.0)
    stats = stats_of(
        Reply(200, attempts=2, tried=(missed,)),
        Reply(200, attempts=1),
        Reply(200, attempts=3, tried=(died, died)),
        Reply(200, attempts=2, tried=(empty,)),
        Reply(503, reason="no_workers", attempts=1, tried=(died,)),
    )
    assert stats.failovers == 3
    assert stats.failed_tries == {"died": 3, "undelivered": 1, "empty": 1}
    assert stats.caught == 3


def test_the_first_error_of_each_kind_is_kept_and_not_all_of_a_long_one() -> None:
    stats = stats_of(
        Reply(500, error="first", reason="handler_error"),
        Reply(500, error="second", reason="handler_error"),
        Reply(503, error="x" * 1000, reason="exhausted"),
    )
    assert stats.first_errors["500 handler_error"] == "first"
    assert stats.first_errors["503 exhausted"] == "x" * 200


# --- the timeline -------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("duration_s", "slot_s"), [(2.0, 0.1), (5.0, 0.1), (10.0, 0.2), (60.0, 2.0), (86400.0, 1728.0)]
)
def test_a_timeline_has_at_most_as_many_intervals_as_fit_on_a_line(
    duration_s: float, slot_s: float
) -> None:
    assert Timeline(duration_s).slot_s == slot_s
    assert duration_s / slot_s <= SLOTS_MAX


def test_the_timeline_counts_each_end_and_kill_in_its_interval() -> None:
    timeline = Timeline(2.0)
    timeline.record_end(0.05, 0.03, is_ok=True)
    timeline.record_end(0.07, 0.01, is_ok=True)
    timeline.record_kill(0.3)  # which is a little more than three tenths
    timeline.record_end(0.12, 0.5, is_ok=False)
    assert timeline.to_json() == {
        "slot_s": 0.1,
        "ok": [2, 0, 0, 0],
        "failed": [0, 1, 0, 0],
        "longest_ms": [30.0, 500.0, 0.0, 0.0],
        "kills": [0, 0, 0, 1],
    }


def test_answers_after_the_end_have_their_slots() -> None:
    timeline = Timeline(2.0)
    timeline.record_end(3.05, 0.03, is_ok=True)
    lengths = {len(row) for row in timeline.to_json().values() if isinstance(row, list)}
    assert lengths == {31}


def test_a_longer_run_never_has_shorter_timeline_intervals() -> None:
    slots_s = [Timeline(duration_s).slot_s for duration_s in range(1, 30_000, 60)]
    assert all(one <= other for one, other in pairwise(slots_s))
