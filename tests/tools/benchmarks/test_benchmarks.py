"""The arithmetic of the benchmarks, their plans, and their check of each answer."""

import json
import os
import time
from dataclasses import replace

import msgpack
import pytest

from tests.support.measured_processes import PeerFailed, cpu_s, deadline
from tests.support.statistics_of_rounds import median_of_ratios, median_or_none, percentile
from tests.support.waiting import NEVER_S
from tests.tools.benchmarks.dealer_load import is_echo
from tests.tools.benchmarks.plans import Kind, Outcome, Plan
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


@pytest.mark.parametrize(
    ("keeps_order", "expected"),
    [(False, ["a", "b", "c", "b", "c", "a", "c", "a", "b"]), (True, ["a", "b", "c"] * 3)],
)
def test_another_contestant_begins_each_round_unless_the_row_keeps_the_order(
    keeps_order: bool, expected: list[str]
) -> None:
    turns = []

    def measure(turn: Turn) -> dict[str, dict[str, float]]:
        turns.append(turn.contestant)
        return {}

    contestants = ("a", "b", "c", "left out")
    row = replace(ECHO, measure=measure, contestants=contestants, keeps_order=keeps_order)
    play(row, ["c", "b", "a"], 3, FEW)
    assert turns == expected


def test_results_are_medians_of_their_rounds() -> None:
    results = Results(ECHO, 3)
    for number, (loop, strict) in enumerate([(100, 50), (10, 5), (80, 60)]):
        results.note(number, "loop", {"8": {"req/s": loop}})
        results.note(number, "strict", {"8": {"req/s": strict}})
    assert results.median("8", "loop", "req/s") == 80
    assert results.ratio("8", "strict", "loop", "req/s") == 0.5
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


def test_requests_take_turns_and_keep_their_shares() -> None:
    requests = Plan(1, 1.0).requests()
    assert len({request for _, request in requests}) == len(requests) > 100
    kinds = (Kind(95, cpu_s=0.1), Kind(5, sleep_s=0.2))
    mixed = Plan(1, 1.0, None, kinds).requests()
    assert sorted(number for number, _ in mixed) == [0] * 95 + [1] * 5
    assert all(request[1:] == [0.1, 0.0] for number, request in mixed if number == 0)
    assert len({request[0] for _, request in mixed}) == 100


def test_plans_and_outcomes_survive_a_round_trip_through_json() -> None:
    plan = Plan(8, 0.5, None, (Kind(95), Kind(5, 0.0, 0.05)), rate_per_s=10.0)
    assert Plan.from_words(json.loads(json.dumps(plan.to_words()))) == plan
    outcome = Outcome([[0.1, 0.2], []], 1, 2, 3.0, {"1": 0.5})
    assert Outcome.from_words(json.loads(json.dumps(outcome.to_words()))) == outcome
    assert (outcome.answered, outcome.all_latencies_s) == (2, [0.1, 0.2])


def test_a_wait_beyond_its_deadline_raises_peer_failed() -> None:
    with pytest.raises(PeerFailed, match="a nap: not within"), deadline(0.05, "a nap"):
        time.sleep(NEVER_S)
