"""Numbers and durations in few characters."""

import pytest

from balancer.system.text.number_format import age, count, latency, rate


@pytest.mark.parametrize(
    ("number", "text"),
    [
        (0, "0"),
        (999, "999"),
        (12_345, "12,345"),
        (99_999, "99,999"),
        (100_000, "100k"),
        (999_499, "999k"),
        (1_234_567, "1.2M"),
        (45_000_000, "45M"),
        (7.2e9, "7.2G"),
    ],
)
def test_counts_take_six_characters_at_most(number: int, text: str) -> None:
    assert count(number) == text
    assert len(text) <= 6


@pytest.mark.parametrize(
    ("duration_ms", "text"),
    [
        (None, "·"),
        (0.1, "0.10ms"),
        (1.0, "1.0ms"),
        (9.94, "9.9ms"),
        (12.5, "12ms"),
        (999.0, "999ms"),
        (1000.0, "1.0s"),
        (12_300.0, "12s"),
        (315_000.0, "5m 15s"),
    ],
)
def test_durations_of_requests_take_six_characters_at_most(
    duration_ms: float | None, text: str
) -> None:
    assert latency(duration_ms) == text
    assert len(text) <= 6


@pytest.mark.parametrize(
    ("duration_s", "text"),
    [
        (0.0, "0ms"),
        (0.0401, "40ms"),
        (9.96, "10s"),
        (59.7, "1m 0s"),
        (3_725.0, "1h 2m"),
        (200_000.0, "2d 7h"),
    ],
)
def test_ages_have_two_units_at_most(duration_s: float, text: str) -> None:
    assert age(duration_s) == text


def test_slow_rates_have_a_fraction() -> None:
    assert [rate(number) for number in (0, 0.25, 9.94, 9.96, 1234.5)] == [
        "0/s",
        "0.2/s",
        "9.9/s",
        "10/s",
        "1,234/s",
    ]
