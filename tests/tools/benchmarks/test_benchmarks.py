"""The arithmetic of the benchmarks, their plans, and their check of each answer."""

import os
import time
from dataclasses import replace

import msgpack
import pytest

from tests.support.measured_processes import PeerFailed, cpu_s, deadline
from tests.support.statistics_of_rounds import median_of_ratios, median_or_none, percentile
from tests.support.waiting import NEVER_S
from tests.tools.benchmarks.dealer_load import is_echo
from tests.tools.benchmarks.plans import Plan
from tests.tools.benchmarks.rounds import Results, Scale, Turn, play
from tests.tools.benchmarks.rows.rows_of_echo import ROWS

ECHO = next(row for row in ROWS if row.name == "echo")
FEW = Scale(requests_max=40)


# --- arithmetic ---------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("share", "value"), [(0.0, 1), (0.001, 1), (0.5, 50), (0.501, 51), (0.99, 99), (1.0, 100)]
)
def test_a_percentile_is_a_value_that_was_seen(share: float, value: int) -> None:
    assert percentile(range(100, 0, -1), share) == value


def test_the_percentile_of_one_value_is_that_value() -> None:
    assert [percentile([7.0], share) for share in (0.0, 0.5, 0.999)] == [7.0] * 3


def test_a_median_is_of_the_rounds_that_gave_a_value() -> None:
    assert median_or_none([3.0, None, 1.0]) == 2.0
    assert median_or_none([None]) is None


def test_ratios_are_taken_within_a_round() -> None:
    # In the second round everything was ten times as slow: the ratio of the medians would be 1.
    assert median_of_ratios([200.0, 20.0, 100.0], [100.0, 10.0, 100.0]) == 2.0
    assert median_of_ratios([1.0, None, 3.0, 5.0], [2.0, 1.0, None, 0.0]) == 0.5
    assert median_of_ratios([None], [1.0]) is None


def test_another_contestant_begins_each_round() -> None:
    turns = []

    def measure(turn: Turn) -> dict[str, dict[str, float]]:
        turns.append(turn.contestant)
        return {}

    contestants = ("a", "b", "c", "left out")
    row = replace(ECHO, measure=measure, contestants=contestants)
    play(row, ["c", "b", "a"], 3, FEW)
    assert turns == [*"abc", *"bca", *"cab"]


def test_results_are_medians_of_their_rounds() -> None:
    results = Results(ECHO, 3)
    for number, (loop, cluster) in enumerate([(100, 50), (10, 5), (80, 60)]):
        results.note(number, "loop", {"8": {"req/s": loop}})
        results.note(number, "cluster", {"8": {"req/s": cluster}})
    assert results.median("8", "loop", "req/s") == 80
    assert results.ratio("8", "cluster", "loop", "req/s") == 0.5
    assert results.ratio("8", "batch", "loop", "req/s") is None


def test_the_clock_of_a_process_counts_its_own_time() -> None:
    assert time.process_time() <= cpu_s(os.getpid()) + 1e-6 <= time.process_time() + 2e-6


# --- requests and answers -----------------------------------------------------------------------


def test_only_a_reply_with_the_value_of_its_request_counts_as_an_echo() -> None:
    payload = msgpack.packb(b"request 1")
    ours = msgpack.packb({"body": b"request 1", "status": 200, "worker": "echo-1"})
    reordered = msgpack.packb({"status": 200, "body": b"request 1"})
    assert all(is_echo(reply, payload) for reply in (payload, ours, reordered))
    other = msgpack.packb({"body": b"request 2", "status": 200})
    refusal = msgpack.packb({"status": 503, "error": "request 1"})
    wrong = (other, refusal, msgpack.packb(b"request 2"), msgpack.packb(9))
    assert not any(is_echo(reply, payload) for reply in wrong)
    assert not is_echo(msgpack.packb({"status": 200}), b""), "an answer to nothing"


def test_the_requests_that_take_turns_differ() -> None:
    requests = Plan(1, 1.0).requests()
    assert len(set(requests)) == len(requests) > 100


def test_a_wait_beyond_its_deadline_raises_peer_failed() -> None:
    with pytest.raises(PeerFailed, match="a nap: not within"), deadline(0.05, "a nap"):
        time.sleep(NEVER_S)
