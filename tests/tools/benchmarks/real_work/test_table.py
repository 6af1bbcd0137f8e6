"""The README's table, for the programs that need nothing beside this project."""

from collections import deque

import pytest

from tests.tools.benchmarks.real_work.__main__ import Figures, measure, tables
from tests.tools.benchmarks.real_work.loads import IN_FLIGHT, Calls
from tests.tools.benchmarks.real_work.programs import in_flight


def test_each_program_has_a_rate_for_each_round() -> None:
    figures = measure(["broker", "executor", "pool"], [0], rounds=2, seconds=0.01, kills=False)
    assert [len(one.rates_by_work_ms[0]) for one in figures.values()] == [2, 2, 2]


def test_a_kill_loses_calls_of_the_standard_pool_and_none_of_a_cluster() -> None:
    figures = measure(["cluster", "standard"], [0], rounds=1, seconds=0.01, kills=True)
    assert figures["cluster"].lost == 0
    assert figures["standard"].lost > 0


def test_a_caller_keeps_its_calls_in_flight_and_no_more() -> None:
    sent, open_calls = deque(), []

    def receive(_timeout_s):
        open_calls.append(len(sent))
        return sent.popleft()

    requests = [{"number": number} for number in range(IN_FLIGHT + 3)]
    assert list(in_flight(sent.append, receive, requests, 1)) == requests
    assert open_calls[:5] == [IN_FLIGHT] * 4 + [IN_FLIGHT - 1]


def test_a_program_that_loses_a_call_gets_no_rate() -> None:
    with pytest.raises(AssertionError, match="not each call was answered"):
        Calls(lambda requests, _: list(requests)[1:]).rate(0, 0.001)


def test_the_tables_have_medians_and_the_ratios_within_rounds() -> None:
    figures = {
        "cluster": Figures({0: [2000, 200, 1000]}, lost=0),
        "celery": Figures({0: [1000, 50, 1000]}, lost=1),
    }
    assert list(tables(figures, [0])) == [
        "| calls a second | no work | calls lost in a kill |",
        "|---|---:|---:|",
        "| **this project's `Cluster`** | 1,000 | 0 |",
        "| Celery on Redis | 1,000 | 1 |",
        "",
        "| ratio of the speeds (higher is better) | no work |",
        "|---|---:|",
        "| `Cluster` to Celery | 2.00 (1.00 to 4.00) |",
    ]
