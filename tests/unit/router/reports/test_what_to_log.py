"""The balancer limits the rate of its log lines, and counts those that it suppresses."""

import pytest

from balancer.protocol.vocabulary import Reason, RequestId
from balancer.router.core.actions import Ejected, Refuse
from balancer.router.reports.log_messages import LINES_BURST, LINES_PER_SECOND, LogMessage, Throttle
from tests.unit.router.reports.monitored_core import NOW, A, B, R, Story, arrived, forward


def test_a_burst_of_lines_is_admitted_and_then_a_steady_rate() -> None:
    throttle = Throttle()
    admitted = [throttle.admit(NOW) is not None for _ in range(2 * LINES_BURST)]
    assert sum(admitted) == LINES_BURST
    assert admitted[:LINES_BURST] == [True] * LINES_BURST
    steady = [throttle.admit(NOW + n / 1000) is not None for n in range(1, 10_001)]
    assert sum(steady) == pytest.approx(10 * LINES_PER_SECOND, abs=LINES_PER_SECOND)


def test_under_constant_throttling_the_suppressed_count_comes_about_once_a_second() -> None:
    """Not as many as there are lines: they come a second's worth at a time."""
    throttle = Throttle()
    counts = [throttle.admit(NOW + n / 1000) for n in range(20_000)]
    assert 10 <= sum(bool(left_out) for left_out in counts) <= 20


def test_the_count_of_suppressed_lines_is_logged_at_the_end_if_no_line_follows(
    story: Story,
) -> None:
    for number in range(LINES_BURST + 7):
        request = RequestId(number)
        story.at(NOW, arrived(request), forward(A, 1, request))
        story.at(NOW, None, Refuse(request, Reason.EXHAUSTED))
    (line,) = story.monitoring.last_lines()
    assert line.text == "7 messages about requests suppressed by the rate limit"
    assert list(story.monitoring.last_lines()) == []


def test_suppressed_events_for_watchers_are_counted_in_a_left_out_event(story: Story) -> None:
    story.monitoring.watch()
    for number in range(LINES_BURST + 7):
        request = RequestId(number)
        story.at(NOW, arrived(request), Refuse(request, Reason.QUEUE_FULL))
    (line,) = story.monitoring.last_lines()
    assert (line.is_logged, line.fields) == (False, {"event": "left_out"})
    assert line.text == "7 messages about requests suppressed by the rate limit"


def test_the_count_of_suppressed_lines_comes_with_the_next_line() -> None:
    throttle = Throttle()
    for _ in range(LINES_BURST):
        assert throttle.admit(NOW) == 0
    for _ in range(17):
        assert throttle.admit(NOW) is None
    assert throttle.admit(NOW + 1.0) == 17
    assert throttle.admit(NOW + 1.0) == 0


def test_a_long_silence_allows_only_one_burst() -> None:
    throttle = Throttle()
    throttle.admit(NOW)
    later = NOW + 1e6
    assert sum(throttle.admit(later) is not None for _ in range(3 * LINES_BURST)) == LINES_BURST


def test_an_outage_costs_one_line_a_minute(story: Story) -> None:
    refusal = Refuse(R, Reason.NO_WORKERS)
    seconds = [second for second in range(130) if story.lines(NOW + second, arrived(), refusal)]
    assert seconds == [0, 60, 120]
    assert story.totals()["by_reason"] == {"no_workers": 130}


def test_a_client_with_too_many_requests_costs_one_line_a_minute(story: Story) -> None:
    refusal = Refuse(R, Reason.CLIENT_LIMIT)
    lines = {second: story.lines(NOW + second, arrived(), refusal) for second in range(130)}
    assert [second for second in lines if lines[second]] == [0, 60, 120]
    assert "answered 429" in lines[0][0]
    assert "raise client_limit" in lines[0][0]


@pytest.mark.slow
def test_a_storm_of_failures_costs_a_bounded_number_of_lines(story: Story) -> None:
    lines: list[LogMessage] = []
    for number in range(10_000):
        request = RequestId(number)
        story.at(NOW, arrived(request), forward(A, 1, request))
        lines += story.at(NOW, None, Refuse(request, Reason.EXHAUSTED))
    assert len(lines) == LINES_BURST
    after = story.lines(NOW + 1, arrived(), Refuse(R, Reason.EXHAUSTED))
    assert after[0] == (
        f"warning: {10_000 - LINES_BURST} messages about requests suppressed by the rate limit"
    )
    assert "exhausted" in after[1]
    assert story.totals()["by_reason"] == {"exhausted": 10_001}


def test_an_event_about_a_worker_is_logged_even_in_a_storm_of_lines(story: Story) -> None:
    for _ in range(2 * LINES_BURST):
        story.at(NOW, arrived(), Refuse(R, Reason.EXHAUSTED))
    (message,) = story.at(NOW, None, Ejected(A, 1.0))
    assert message.fields["event"] == "ejected"


def test_the_first_pause_after_errors_is_logged_even_in_a_storm_of_lines(story: Story) -> None:
    for _ in range(2 * LINES_BURST):
        story.at(NOW, arrived(), Refuse(R, Reason.EXHAUSTED))
    (line,) = story.lines(NOW, None, Ejected(A, 0.125, after_errors=True))
    assert all(words in line for words in ("a-1 is paused", "BadRequest", "--ejection off"))
    assert story.lines(NOW + 600, None, Ejected(B, 5.0, after_errors=True)) == []
