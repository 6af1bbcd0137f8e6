"""C9 excuses a request that ran out of time if the balancer was down for most of that time."""

import pytest

from tests.chaos.downtime import Downtime
from tests.chaos.history_builder import START, HistoryBuilder

OUT_OF_TIME = [(504, "deadline"), (503, "queue_full")]


@pytest.fixture
def history() -> HistoryBuilder:
    return HistoryBuilder()


def served(history, at):
    op = f"served at {at}"
    history.asked(op, at=at - 0.1)
    history.ran(op, begin=at, end=at + 0.01)
    history.replied(op, at=at + 0.02)


def was_down(history, begin, end):
    history.had_outage(begin, end)
    served(history, end)


def periods(history):
    return [(begin - START, end - START) for begin, end in Downtime(history.history).periods]


def test_downtime_lasts_until_an_execution_begins_whose_answer_arrives(history):
    history.had_outage(1.0, 2.0)
    served(history, 1.5)  # while the cluster drains
    history.asked("lost")
    history.ran("lost", begin=2.25, end=2.5, answer="to the dead balancer")
    history.ran("lost", begin=3.0, end=3.25, answer="x")
    history.replied("lost", at=3.5)
    served(history, 4.0)
    assert periods(history) == [(1.0, 3.0)]


def test_downtime_ends_with_the_outage_if_no_answer_follows(history):
    history.had_outage(1.0, 2.0)
    assert periods(history) == [(1.0, 2.0)]


def test_a_slow_return_is_downtime_only_up_to_a_limit(history):
    history.had_outage(1.0, 2.0)
    served(history, 30.0)
    assert periods(history) == [(1.0, 6.0)]


def test_outages_that_overlap_count_once(history):
    for begin, end in ((6.0, 7.0), (1.0, 4.0), (2.0, 3.0), (3.5, 5.0)):
        was_down(history, begin, end)
    assert periods(history) == [(1.0, 5.0), (6.0, 7.0)]


@pytest.mark.parametrize(("status", "reason"), OUT_OF_TIME)
@pytest.mark.parametrize(
    ("outages", "found"),
    [
        ([(1.0, 6.1)], []),
        ([(1.0, 5.9)], ["C9"]),
        ([(0.5, 3.0), (6.0, 8.6)], []),
        ([(0.5, 3.0), (6.0, 8.4)], ["C9"]),
        ([(-9.0, 5.1)], []),
        ([(-9.0, 4.9)], ["C9"]),
        ([(4.9, 19.0)], []),
        ([(5.1, 19.0)], ["C9"]),
    ],
)
def test_a_timeout_is_excused_only_by_downtime_for_more_than_half_of_its_time(
    history, status, reason, outages, found
):
    history.asked(timeout_s=10.0)
    history.replied("a", status, reason, at=10.3)
    for begin, end in outages:
        was_down(history, begin, end)
    assert history.found() == found


@pytest.mark.parametrize(("at", "found"), [(5.9, ["C9"]), (6.1, [])])
def test_downtime_after_a_refusal_does_not_excuse_it(history, at, found):
    history.asked(timeout_s=10.0)
    history.replied("a", 503, "queue_full", at=at)
    was_down(history, 1.0, 9.0)
    assert history.found() == found


@pytest.mark.parametrize(
    ("status", "reason", "at"),
    [(504, "deadline", 9.9), (503, "exhausted", 10.0), (500, "poisoned", 10.0), (None, "", 10.0)],
)
def test_downtime_excuses_no_other_failure_and_no_early_504(history, status, reason, at):
    history.asked(timeout_s=10.0)
    history.replied("a", status, reason, at=at)
    was_down(history, 0.0, 9.0)
    assert history.found() == ["C9"]


@pytest.mark.parametrize(("status", "reason"), OUT_OF_TIME)
def test_a_long_fault_with_a_short_downtime_is_no_excuse(history, status, reason):
    history.asked(timeout_s=10.0)
    history.replied("a", status, reason, at=10.0)
    history.broke("drain", 0.0, 10.0)  # it has waited for another restart
    was_down(history, 8.0, 9.0)
    assert history.found() == ["C9"]
