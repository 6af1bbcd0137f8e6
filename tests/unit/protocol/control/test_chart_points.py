"""Statuses become points: rates, percentiles and gaps."""

from collections.abc import Mapping
from typing import Any

import pytest

from balancer.protocol.control.chart_points import POINTS_MAX, ChartPoints
from balancer.protocol.control.histogram import Histogram


def status_of(
    by_status: Mapping[str, int], took_s: Mapping[float, int], failovers: int = 0, queued: int = 0
) -> dict[str, Any]:
    histogram = Histogram()
    for duration_s, number in took_s.items():
        for _ in range(number):
            histogram.record(duration_s)
    counts = {str(number): count for number, count in histogram.counts.items()}
    return {
        "totals": {
            "requests": sum(by_status.values()),
            "by_status": dict(by_status),
            "failovers": failovers,
        },
        "pools": [{"latency": {"counts": counts, "sum_s": histogram.sum_s}}],
        "queue": {"length": queued},
    }


def test_a_point_has_the_rates_and_percentiles_between_two_statuses() -> None:
    history = ChartPoints()
    history.add_status(100.0, status_of({"200": 10}, {0.001: 10}, failovers=3))
    took_s = {0.001: 14, 0.02: 15, 0.2: 1}
    history.add_status(102.0, status_of({"200": 28, "503": 2}, took_s, failovers=7, queued=7))
    (point,) = history.points
    assert point.at == 102.0
    assert point.answers_per_s == 10.0
    assert point.by_status_per_s == {"200": 9.0, "503": 1.0}
    assert point.failovers_per_s == 2.0
    assert point.p50_ms == pytest.approx(20)
    assert point.p99_ms == pytest.approx(200)
    assert point.queued == 7


def test_the_calls_behind_an_application_are_left_out() -> None:
    history = ChartPoints()
    history.add_status(1.0, status_of({"200": 1}, {0.2: 1}))
    status = status_of({"200": 33, "500": 1, "503": 4}, {0.001: 34, 0.2: 4})
    calls = status_of({"200": 30, "503": 4}, {0.001: 34})
    status["totals"]["calls"] = {"by_status": calls["totals"]["by_status"], **calls["pools"][0]}
    history.add_status(2.0, status)
    (point,) = history.points
    assert (point.answers_per_s, point.by_status_per_s) == (3.0, {"200": 2.0, "500": 1.0})
    assert point.p50_ms == pytest.approx(200)


def test_a_second_without_answers_has_no_statuses_and_no_percentiles() -> None:
    history = ChartPoints()
    for at in (1.0, 2.0):
        history.add_status(at, status_of({"200": 10}, {0.001: 10}))
    (point,) = history.points
    assert (point.answers_per_s, point.by_status_per_s) == (0.0, {})
    assert (point.p50_ms, point.p99_ms) == (None, None)


def test_a_clock_that_stands_still_or_goes_back_makes_no_point() -> None:
    history = ChartPoints()
    for at, answers in ((10.0, 10), (10.0, 20), (5.0, 30), (6.0, 35)):
        history.add_status(at, status_of({"200": answers}, {0.001: answers}))
    assert [(point.at, point.answers_per_s) for point in history.points] == [(6.0, 5.0)]


def test_after_a_balancer_restart_rates_count_from_zero() -> None:
    history = ChartPoints()
    history.add_status(1.0, status_of({"200": 1000}, {0.001: 1000}, failovers=9))
    history.add_status(2.0, status_of({"200": 30}, {0.01: 30}, failovers=3))
    (point,) = history.points
    assert (point.answers_per_s, point.failovers_per_s) == (30.0, 3.0)
    assert point.p50_ms == pytest.approx(10)


def test_a_balancer_restart_is_detected_even_if_the_total_has_risen() -> None:
    history = ChartPoints()
    history.add_status(1.0, status_of({"200": 5, "503": 2}, {0.001: 5}))
    history.add_status(2.0, status_of({"200": 9}, {0.001: 9}))
    history.add_status(3.0, status_of({"200": 20}, {0.001: 20}, failovers=4))
    history.add_status(4.0, status_of({"200": 30}, {0.001: 30}, failovers=3))
    first, _, last = history.points
    assert (first.answers_per_s, first.by_status_per_s) == (9.0, {"200": 9.0})
    assert (first.failovers_per_s, last.failovers_per_s) == (0.0, 3.0)
    assert last.answers_per_s == 30.0


def test_a_balancer_that_does_not_answer_leaves_a_gap() -> None:
    history = ChartPoints()
    history.add_status(1.0, status_of({"200": 10}, {0.001: 10}))
    history.add_status(2.0, {"totals": {}, "pools": [], "queue": {"length": 0}})
    history.add_status(3.0, status_of({"200": 30}, {0.001: 30}))
    assert [(point.at, point.answers_per_s) for point in history.points] == [(3.0, 10.0)]


@pytest.mark.parametrize("poll_s", [0.99, 1.0, 1.01])
def test_steady_calls_of_3_s_have_a_steady_rate(poll_s: float) -> None:
    history, rates = ChartPoints(), []
    for number in range(200):
        now = number * poll_s
        history.add_status(now, status_of({"500": int(now / 3.01)}, {}, int(now / 3.01)))
        if now > 16 and (latest := history.latest):
            rates += [latest.answers_per_s, latest.by_status_per_s["500"], latest.failovers_per_s]
    # Now and then, the 15 s hold one answer more or less.
    assert all(0.26 < rate < 0.4 for rate in rates)
    assert [round(rate, 1) for rate in rates].count(0.3) > 0.9 * len(rates)


def test_the_mean_rate_weighs_points_by_their_time_and_forgets_old_ones() -> None:
    history = ChartPoints()
    for at, answers in ((0.0, 0), (1.0, 1000), (11.0, 1000), (20.0, 1010), (21.0, 1020)):
        history.add_status(at, status_of({"200": answers}, {}))
    assert history.latest is not None
    assert history.latest.answers_per_s == pytest.approx(1.0)


def test_only_the_last_minutes_are_kept() -> None:
    history = ChartPoints()
    for second in range(POINTS_MAX + 10):
        history.add_status(float(second), status_of({"200": second}, {}))
    assert len(history.points) == POINTS_MAX
    assert history.points[-1].at == POINTS_MAX + 9
