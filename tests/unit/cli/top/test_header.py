"""The bars and the dates in the header of ``top``."""

from balancer.cli.top.header import bars, values_of
from balancer.cli.top.styled_text import time_of_day
from balancer.protocol.control.chart_points import Point


def test_an_invalid_date_is_shown_as_blanks_of_the_same_width() -> None:
    assert len(time_of_day("2026-01-02T03:04:05.678+00:00")) == 8
    assert time_of_day("once") == " " * 8


# --- bars -----------------------------------------------------------------------------------------


def points(*values: tuple[float, float]) -> list[Point]:
    return [Point(at, value, {}, 0.0, None, None, 0) for at, value in values]


def test_the_highest_bar_is_full_and_only_zero_has_the_lowest_height() -> None:
    assert bars([0.0, 0.001, 4.0, 8.0, None], lines=1) == ["▁▂▄█ "]
    assert bars([0.0, 0.0], lines=1) == ["▁▁"]
    assert bars([], lines=1) == [""]
    assert bars([0.0, 2.0, 3.0, 4.0, None], lines=2) == ["  ▄█ ", "▁███ "]


def test_the_latest_values_are_taken() -> None:
    many = points(*((float(second), float(second)) for second in range(100)))
    assert values_of(many, lambda point: point.answers_per_s, 1.0, 3) == [97.0, 98.0, 99.0]


def test_a_period_without_points_is_a_gap_of_that_length() -> None:
    some = points((1.0, 1.0), (2.1, 2.0), (5.9, 3.0), (7.0, 4.0))
    values = values_of(some, lambda point: point.answers_per_s, 1.0, 10)
    assert values == [1.0, 2.0, None, None, None, 3.0, 4.0]
    assert values_of(some, lambda point: point.answers_per_s, 1.0, 4) == [None, None, 3.0, 4.0]
    assert len(values_of(points((0.0, 1.0), (9e9, 2.0)), lambda _: 1.0, 1.0, 50)) == 50
