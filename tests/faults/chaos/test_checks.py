"""The checker on small histories: each check finds what it is for, and nothing else does."""

import pytest

from tests.faults.chaos.checks import CHECKS
from tests.faults.chaos.configuration import PATIENT_S
from tests.faults.chaos.faults import FAULTS
from tests.faults.chaos.history_builder import HistoryBuilder

DIED, TIMEOUT = (("work-1", "died"),), (("work-1", "timeout"),)


@pytest.fixture
def history() -> HistoryBuilder:
    return HistoryBuilder()


def test_an_answered_request_is_no_violation(history) -> None:
    history.asked()
    history.ran()
    history.replied()
    assert history.found() == []


def test_a_request_that_died_once_and_was_answered_by_the_next_is_no_violation(history) -> None:
    history.asked()
    history.ran(begin=0.1, end=None, worker="w1")
    history.ran(begin=0.3, end=0.4, worker="w2")
    history.replied(at=0.5)
    assert history.found() == []


# --- C1 one outcome -----------------------------------------------------------------------------


def test_two_replies_are_found(history) -> None:
    history.asked()
    history.ran()
    history.replied()
    history.replied()
    assert history.found() == ["C1"]


def test_a_reply_to_an_unknown_request_is_found(history) -> None:
    history.replied("unknown", body=None)
    assert history.found() == ["C1"]


def test_a_request_without_any_outcome_is_found_unless_its_client_was_killed(history) -> None:
    history.asked()
    history.ran()
    assert history.found() == ["C1"]
    history.client_was_killed()
    assert history.found() == []


def test_a_reply_after_its_client_gave_up_is_one_reply(history) -> None:
    history.asked(shell="dealer", kind="hurried", timeout_s=0.2)
    history.replied(status=None, at=0.5)
    history.replied(status=504, reason="deadline", at=0.6)
    assert history.found() == []


# --- C2 its own body, C5 answers were made ------------------------------------------------------


def test_the_body_of_another_request_is_found(history) -> None:
    for op, begin in (("a", 0.1), ("b", 0.2)):
        history.asked(op)
        history.ran(op, begin=begin, end=begin + 0.05, answer=f"answer to {op}")
    history.replied("a", body="answer to b")
    history.replied("b", body="answer to b")
    assert history.found() == ["C2"]


def test_an_answer_without_an_execution_is_found(history) -> None:
    history.asked()
    history.replied()
    assert history.found() == ["C5"]


def test_an_answer_that_came_before_its_execution_has_ended_is_found(history) -> None:
    history.asked()
    history.ran(end=None)
    history.replied()
    assert history.found() == ["C5"]


# --- C3 one at a time ---------------------------------------------------------------------------


def test_an_answer_that_came_while_its_execution_went_on_is_found(history) -> None:
    history.asked()
    history.ran(begin=0.1, end=0.5)
    history.replied(at=0.3)
    assert history.found() == ["C5"]


def test_executions_of_one_worker_that_overlap_are_found(history) -> None:
    for op, begin, end in (("a", 0.1, 0.2), ("b", 0.19, 0.25)):
        history.asked(op)
        history.ran(op, begin=begin, end=end)
        history.replied(op)
    assert history.found() == ["C3"]


def test_a_worker_that_goes_on_without_having_ended_is_found(history) -> None:
    for op, begin, end in (("a", 0.1, None), ("b", 0.3, 0.4)):
        history.asked(op)
        history.ran(op, begin=begin, end=end)
        history.replied(op, 500, "poisoned") if end is None else history.replied(op, at=0.5)
    assert "C3" in history.found()


def test_executions_of_two_workers_may_overlap(history) -> None:
    for op, worker in (("a", "w1"), ("b", "w2")):
        history.asked(op)
        history.ran(op, worker=worker)
        history.replied(op)
    assert history.found() == []


# --- C4 once, C6 never run is true --------------------------------------------------------------


def test_a_second_execution_of_what_is_marked_once_is_found(history) -> None:
    history.asked(once=True)
    history.ran(begin=0.1, end=None, worker="w1")
    history.ran(begin=0.3, end=0.4, worker="w2")
    history.replied(at=0.5)
    assert history.found() == ["C4"]


def test_a_once_request_may_run_on_another_worker_after_it_was_declined(history) -> None:
    history.asked(once=True)
    history.ran(begin=0.1, end=0.15, worker="w1", is_empty=True)
    history.ran(begin=0.2, end=0.25, worker="w2")
    history.replied(at=0.5)
    assert history.found() == []


def test_a_killed_clients_once_request_runs_at_most_once(history) -> None:
    history.asked(once=True)
    history.client_was_killed()
    history.ran(begin=0.1, worker="w1")
    assert history.found() == []
    history.ran(begin=0.3, end=0.4, worker="w2")
    assert history.found() == ["C4"]


def test_a_refusal_that_wrongly_says_it_did_not_run_is_found(history) -> None:
    history.asked(once=True)
    history.broke("kill", 0.15, 0.15)
    history.ran(end=None)
    history.replied("a", 503, "exhausted", may_have_run=False, tried=DIED)
    assert history.found() == ["C6"]


@pytest.mark.parametrize(
    ("status", "reason"), [(409, "duplicate"), (429, "client_limit"), (500, "poisoned")]
)
def test_a_409_429_or_500_that_wrongly_says_it_did_not_run_is_found(
    history, status: int, reason: str
) -> None:
    history.asked()
    history.ran(end=None)
    history.replied("a", status, reason, may_have_run=True)
    assert history.found() == ["C9"]
    history.history.outcomes.clear()
    history.replied("a", status, reason, may_have_run=False)
    assert history.found() == ["C6", "C9"]


def test_a_refusal_that_says_it_may_have_run_may_be_right_or_wrong(history) -> None:
    history.broke("kill", 0.15, 0.15)
    for op in ("ran", "did not"):
        history.asked(op, once=True)
        history.replied(op, 503, "exhausted", may_have_run=True, tried=DIED)
    history.ran("ran", end=None)
    assert history.found() == []


def test_a_declined_request_did_not_run(history) -> None:
    history.asked(kind="nobody")
    history.ran(is_empty=True)
    history.replied("a", 503, "exhausted", tried=(("w1", "empty"), ("w2", "empty")))
    assert history.found() == []


# --- C7 in time, C8 not begun late --------------------------------------------------------------


@pytest.mark.parametrize(("at", "found"), [(30.0, []), (61.0, ["C7"])])
def test_a_late_outcome_may_be_a_stall_for_up_to_a_minute(history, at, found) -> None:
    history.asked(kind="hurried", timeout_s=0.2)
    history.replied("a", 504, "deadline", at=at)
    assert history.found() == found


@pytest.mark.parametrize(
    ("arrived_by", "overtaken_at", "found"), [(0.1, 0.6, ["C7"]), (0.1, 1.1, []), (0.4, 0.6, [])]
)
def test_a_reply_that_is_overtaken_after_its_deadline_is_found(
    history, arrived_by, overtaken_at, found
) -> None:
    history.asked(kind="hurried", timeout_s=0.2, shell="dealer")
    history.served("next", 0.05, arrived_by, "dealer")
    history.served("past the deadline", 0.5, overtaken_at, "dealer")
    history.replied("a", 504, "deadline", at=1.0)
    assert history.found() == found


@pytest.mark.parametrize(
    ("fault", "begin", "end", "found"),
    [
        ("stop-balancer", 0.2, 0.9, []),
        ("stop-balancer", 0.01, 0.02, ["C7"]),
        ("stop-balancer", 1.1, 1.2, ["C7"]),
        ("stop", 0.2, 0.9, ["C7"]),
    ],
)
def test_only_a_balancer_that_has_just_been_frozen_may_answer_a_later_call_first(
    history, fault, begin, end, found
) -> None:
    history.asked(kind="hurried", timeout_s=0.2, shell="dealer")
    history.served("next", 0.05, 0.1, "dealer")
    history.broke(fault, begin, end)
    history.served("past the deadline", 0.5, 0.95, "dealer")
    history.replied("a", 504, "deadline", at=1.0)
    assert history.found() == found


def test_a_reply_that_is_still_overtaken_after_a_freeze_is_found(history) -> None:
    history.asked(kind="hurried", timeout_s=0.2, shell="dealer")
    history.served("next", 0.05, 0.1, "dealer")
    history.broke("stop-balancer", 0.2, 0.5)
    history.served("after the freeze", 0.55, 0.6, "dealer")
    history.served("later", 0.7, 0.8, "dealer")
    history.replied("a", 504, "deadline", at=1.0)
    assert history.found() == ["C7"]


@pytest.mark.parametrize(
    ("freezes", "found"),
    [
        ([(7, -0.1, 1.0)], ["C8"]),
        ([], []),  # a stall after its look at the clock
        ([(7, 0.01, 1.0)], []),  # it may have looked before it was frozen
        ([(7, -0.1, 0.15)], []),
        ([(8, -0.1, 1.0)], []),
    ],
)
def test_a_late_start_is_found_if_the_worker_was_frozen_for_all_the_time_of_the_request(
    history, freezes, found
) -> None:
    history.asked(kind="hurried", timeout_s=0.2)
    history.replied("a", 504, "deadline", at=0.25, may_have_run=True, tried=TIMEOUT)
    history.ran(begin=1.1, end=1.2, worker="7.1")
    for freeze in freezes:
        history.froze(*freeze)
    assert history.found() == found


def test_an_attempt_after_the_answer_is_found_unless_the_request_was_sent_again(history) -> None:
    history.served("a", 0.0, 0.3)
    history.ran(begin=2.0, end=2.1, worker="w2", attempt=2)
    assert history.found() == ["C8"]
    history.broke("kill-balancer", 0.1, 0.2)
    assert history.found() == []


# --- C9 failed for a reason ---------------------------------------------------------------------


@pytest.mark.parametrize(
    ("kind", "status", "reason"),
    [
        ("echo", 503, "exhausted"),
        ("echo", 504, "deadline"),
        ("echo", 500, "poisoned"),
        ("echo", 503, "no_workers"),
        ("echo", 503, "draining"),
        ("echo", None, ""),
        ("echo", None, "disconnected"),
        ("nobody", 200, ""),
        ("crash", 504, "deadline"),
        ("raise", 503, "exhausted"),
    ],
)
def test_a_failure_while_nothing_is_broken_is_found(
    history, kind: str, status: int | None, reason: str
) -> None:
    history.asked(kind=kind)
    history.ran(begin=0.1, end=0.2)
    history.replied("a", status, reason, may_have_run=True)
    assert history.found() == ["C9"]


@pytest.mark.parametrize(
    ("status", "reason", "is_out_of_time"),
    [
        (504, "deadline", True),
        (503, "queue_full", True),
        (503, "unreachable", True),
        (503, "retry_budget", False),
        (503, "no_workers", False),
        (None, "", False),
    ],
)
def test_only_a_short_deadline_may_be_missed_whatever_is_broken(
    history, status, reason, is_out_of_time
) -> None:
    for kind in FAULTS:
        history.broke(kind, 0.0, PATIENT_S)
    history.asked(via_proxy=True)
    history.replied("a", status, reason, at=PATIENT_S, may_have_run=True, tried=DIED * 3)
    assert history.found() == ["C9"]
    history.asked(via_proxy=True, at=PATIENT_S - 10, timeout_s=10.0)
    assert history.found() == ([] if is_out_of_time else ["C9"])


@pytest.mark.parametrize(("status", "reason"), [(504, "deadline"), (503, "unreachable")])
@pytest.mark.parametrize(("at", "found"), [(0.2, ["C9"]), (0.26, []), (0.35, [])])
def test_a_deadline_that_had_not_come_is_found(history, status, reason, at, found) -> None:
    history.asked(kind="hurried", timeout_s=0.3)
    history.replied("a", status, reason, at=at)
    assert history.found() == found


@pytest.mark.parametrize(
    ("once", "attempts", "fault", "found"),
    [
        (True, "died", "kill", []),
        (True, "empty died", "kill", []),
        (True, "died died", "kill", ["C9"]),
        (True, "empty", "kill", ["C9"]),
        (True, "", "kill", ["C9"]),
        (True, "died", "stop-balancer", ["C9"]),
        (False, "died", "kill", ["C9"]),
        (False, "timeout empty empty", "stop", ["C9"]),
        (False, "timeout empty empty empty", "stop", []),
        (False, "empty empty empty empty", "stop", ["C9"]),
        (False, "empty", "drain", []),
    ],
)
def test_a_good_request_is_exhausted_only_if_it_has_no_attempt_left(
    history, once, attempts, fault, found
) -> None:
    history.asked(kind="empty", once=once)
    tried = tuple((f"work-{n}", why) for n, why in enumerate(attempts.split(), 1))
    history.replied("a", 503, "exhausted", may_have_run=True, tried=tried)
    history.broke(fault, 0.2, 0.2)
    assert history.found() == found


@pytest.mark.parametrize(("ms", "found"), [(1000.0, []), (500.0, ["C9"])])
def test_without_a_fault_an_attempt_is_lost_only_after_all_its_time(history, ms, found) -> None:
    history.asked(once=True)
    history.replied("a", 503, "exhausted", may_have_run=True, tried=TIMEOUT, tried_ms=(ms,))
    assert history.found() == found


@pytest.mark.parametrize(
    ("fault", "at", "strikes", "found"),
    [("kill", 0, 3, []), ("kill", 0, 2, ["C9"]), ("kill", 4, 3, ["C9"]), ("reset", 0, 3, ["C9"])],
)
def test_a_good_request_may_end_as_poisoned_only_after_three_lost_workers(
    history, fault: str, at: float, strikes: int, found: list[str]
) -> None:
    history.asked(via_proxy=True)
    history.replied("a", 500, "poisoned", at=3, may_have_run=True, tried=DIED * strikes)
    history.broke(fault, at, at)
    assert history.found() == found


@pytest.mark.parametrize(("fault", "found"), [("kill", ["C9"]), ("kill-balancer", [])])
def test_a_killed_balancer_excuses_a_lost_connection_and_a_killed_worker_does_not(
    history, fault: str, found: list[str]
) -> None:
    history.asked(shell="dealer")
    history.broke(fault, 0.05, 0.1)
    history.replied("a", None, "disconnected", at=0.6)
    assert history.found() == found


@pytest.mark.parametrize("kind", ["crash", "hang", "nobody"])
def test_a_503_after_only_one_attempt_is_found_unless_the_request_is_once(
    history, kind: str
) -> None:
    for op, once, workers in (("one", False, 1), ("once", True, 1), ("two", False, 2)):
        history.asked(op, kind=kind, once=once)
        tried = tuple((f"work-{number}", "died") for number in range(workers))
        history.replied(op, 503, "exhausted", may_have_run=True, tried=tried)
    assert history.found() == ["C9"]
    history.broke("drain", 0.2, 0.3)
    assert history.found() == []


@pytest.mark.parametrize(
    ("shell", "sent_at", "answered_at", "found"),
    [("sync", 2, 3, ["C9"]), ("async", 2, 3, []), ("sync", 0.5, 3, []), ("sync", 2, 30.05, [])],
)
def test_a_fault_is_over_for_a_client_once_a_later_call_is_answered(
    history, shell, sent_at, answered_at, found
) -> None:
    history.broke("drain", 0.0, 1.0)
    history.served("later", sent_at, answered_at, shell)
    history.asked(at=30.0)
    history.replied("a", 503, "draining", at=30.1)
    assert history.found() == found


def test_a_fault_of_the_proxy_does_not_excuse_a_direct_connection(history) -> None:
    history.broke("reset", 0.2, 0.2)
    for op, via_proxy in (("direct", False), ("proxied", True)):
        history.asked(op, once=True, via_proxy=via_proxy)
        history.replied(op, 503, "connection_lost", may_have_run=True)
    assert history.found() == ["C9"]


def test_our_client_gives_a_call_up_after_three_lost_connections_and_not_before(
    history,
) -> None:
    history.asked(via_proxy=True)
    history.replied("a", 503, "connection_lost", at=1.0, may_have_run=True)
    history.broke("reset", 0.1, 0.1)
    history.broke("reset", 0.4, 0.4)
    assert history.found() == ["C9"]
    history.broke("reset", 0.8, 0.8)
    assert history.found() == []


# --- C10 poison ---------------------------------------------------------------------------------


def test_a_request_that_takes_a_fourth_worker_is_found(history) -> None:
    history.asked(kind="crash")
    history.replied("a", 500, "poisoned", at=0.9, may_have_run=True)
    for number in range(3):
        history.ran(begin=0.1 * number, end=None, worker=f"w{number}")
    assert history.found() == []
    history.ran(begin=0.4, end=None, worker="w4")
    assert history.found() == ["C10"]
    history.history.has_batches = True  # the first may have had it among others
    assert history.found() == []
    history.ran(begin=0.5, end=None, worker="w5")
    assert history.found() == ["C10"]


def test_a_request_that_is_called_poisonous_too_soon_is_found(history) -> None:
    history.asked(kind="crash")
    history.ran(end=None, worker="w1")
    history.ran(end=None, worker="w2")
    died = ("work-1", "died")
    history.replied("a", 500, "poisoned", may_have_run=True, tried=(died, died))
    assert history.found() == ["C10"]
    history.history.outcomes.clear()  # the third was killed by somebody else, before it began
    history.replied("a", 500, "poisoned", may_have_run=True, tried=(died, died, died))
    assert history.found() == []


def test_the_checks_are_numbered_c1_to_c10() -> None:
    assert [name.split()[0] for name in CHECKS] == [f"C{number}" for number in range(1, 11)]
