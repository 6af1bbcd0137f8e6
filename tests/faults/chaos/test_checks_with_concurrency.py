"""The checker on small histories of workers that hold several requests."""

import pytest

from tests.faults.chaos.configuration import PATIENT_S
from tests.faults.chaos.history_builder import HistoryBuilder

DIED = ("work-1", "died")


@pytest.fixture
def history() -> HistoryBuilder:
    builder = HistoryBuilder()
    builder.history.concurrency = 2
    return builder


def answered(history: HistoryBuilder, op: str, begin: float, end: float) -> None:
    history.asked(op)
    history.ran(op, begin=begin, end=end)
    history.replied(op, at=end)


def test_more_executions_than_lanes_are_found(history) -> None:
    answered(history, "long", 0.1, 0.9)
    answered(history, "first", 0.2, 0.3)
    answered(history, "second", 0.4, 0.6)
    assert history.found() == []
    answered(history, "third", 0.5, 0.7)
    assert history.found() == ["C3"]


def test_a_worker_that_is_written_by_hand_still_takes_one_at_a_time(history) -> None:
    answered(history, "a", 0.1, 0.9)
    answered(history, "b", 0.2, 0.3)
    for run in history.history.runs.values():
        run.is_by_hand = True
    assert history.found() == ["C3"]


def test_poison_may_take_two_more_workers_and_one_for_each_fault(history) -> None:
    history.asked(kind="crash")
    history.broke("crash", 0.0, 0.9)
    history.replied("a", 500, "poisoned", at=0.9, may_have_run=True, tried=(DIED,) * 6)
    for number in range(6):
        history.ran(end=None, worker=f"w{number}")
    assert history.found() == []
    history.ran(end=None, worker="w6")
    assert history.found() == ["C10"]
    history.broke("kill", 0.2, 0.2)
    assert history.found() == []


@pytest.mark.parametrize(("deaths", "found"), [(3, ["C10"]), (4, [])])
def test_a_strike_for_a_shared_death_is_found(history, deaths: int, found: list[str]) -> None:
    history.asked(kind="crash")
    history.replied("a", 500, "poisoned", may_have_run=True, tried=(DIED,) * deaths)
    for attempt in range(1, deaths + 1):
        history.ran(end=None, worker=f"w{attempt}", attempt=attempt)
    history.ran("neighbour", end=None, worker="w1")
    assert history.found() == found


@pytest.mark.parametrize(("kind", "is_found"), [("echo", True), ("hang", False)])
def test_a_strike_for_the_hang_of_a_neighbour_is_found(history, kind: str, is_found: bool) -> None:
    history.asked(kind=kind)
    history.replied("a", 500, "poisoned", may_have_run=True, tried=(("work-1", "timeout"),) * 3)
    for attempt in (1, 2, 3):
        history.ran(end=None, worker=f"w{attempt}", attempt=attempt)
        history.ran("neighbour", end=None, worker=f"w{attempt}")
    assert ("C10" in history.found()) == is_found


def test_shared_losses_excuse_no_504_of_a_patient_request(history) -> None:
    history.asked()
    history.replied("a", 504, "deadline", at=PATIENT_S, may_have_run=True, tried=(DIED,) * 3)
    for number in range(3):
        history.broke("kill", number, number)
        history.ran(begin=number, end=None, worker=f"w{number}", attempt=number + 1)
        history.ran("neighbour", end=None, worker=f"w{number}")
    assert history.found() == ["C9"]


@pytest.mark.parametrize(("fault", "found"), [("endless-wait", ["C9"]), ("hang", [])])
def test_only_a_hang_that_blocks_may_cost_a_neighbour(history, fault, found) -> None:
    history.asked(once=True)
    history.replied("a", 503, "exhausted", may_have_run=True, tried=(DIED,))
    history.broke(fault, 0.0, 1.0)
    assert history.found() == found
