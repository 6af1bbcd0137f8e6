"""The checker on small histories: each check finds what it is for, and nothing else does."""

import pytest

from tests.chaos.checks import CHECKS
from tests.chaos.history_builder import HistoryBuilder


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
    history.replied("a", 503, "exhausted", may_have_run=False)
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
        history.replied(op, 503, "exhausted", may_have_run=True)
    history.ran("ran", end=None)
    assert history.found() == []


def test_a_declined_request_did_not_run(history) -> None:
    history.asked(kind="nobody")
    history.ran(is_empty=True)
    history.replied("a", 503, "exhausted", tried=(("w1", "empty"), ("w2", "empty")))
    assert history.found() == []


# --- C7 in time, C8 not begun late --------------------------------------------------------------


def test_an_outcome_long_after_the_deadline_is_found(history) -> None:
    history.asked(kind="hurried", timeout_s=0.2)
    history.ran()
    history.replied(at=0.6)
    assert history.found() == []
    history.asked(kind="hurried", timeout_s=0.05)
    assert history.found() == ["C7"]


def test_a_frozen_balancer_excuses_a_late_reply_only_for_a_client_without_its_own_timeout(
    history,
) -> None:
    history.broke("stop-balancer", 0.1, 1.5)
    for op, shell in (("own", "async"), ("plain", "dealer")):
        history.asked(op, kind="hurried", timeout_s=0.2, shell=shell)
        history.replied(op, 504, "deadline", at=1.6)
    assert history.found() == ["C7"]


@pytest.mark.parametrize(
    ("faults", "waited_s", "found"),
    [
        (["stop-template", "kill"], 3.1, []),
        (["stop-template", "kill"], 1.0, ["C9"]),
        (["stop-template"], 3.1, ["C9"]),
        (["kill-template", "kill"], 3.1, ["C9"]),
    ],
)
def test_a_frozen_template_excuses_only_a_long_wait_for_lost_workers(
    history, faults, waited_s, found
) -> None:
    for kind in faults:
        history.broke(kind, 0.1, 5.0)
    history.asked()
    history.replied("a", 503, "exhausted", at=waited_s)
    assert history.found() == found


def test_a_reply_long_after_a_frozen_balancer_has_resumed_is_found(history) -> None:
    history.broke("stop-balancer", 0.1, 1.5)
    history.asked(kind="hurried", timeout_s=0.2, shell="dealer")
    history.replied("a", 504, "deadline", at=2.1)
    assert history.found() == ["C7"]


def test_an_execution_that_begins_after_its_deadline_is_found(history) -> None:
    history.asked(kind="hurried", timeout_s=0.2)
    history.replied("a", 504, "deadline", at=0.25, may_have_run=True)
    history.ran(begin=0.4, end=0.5)
    assert set(history.found()) == {"C8"}


def test_an_execution_that_begins_after_the_answer_is_found(history) -> None:
    history.asked()
    history.ran(begin=0.1, end=0.2, worker="w1")
    history.replied(at=0.3)
    history.ran(begin=2.0, end=2.1, worker="w2")
    assert history.found() == ["C8"]


def test_a_resent_request_may_begin_after_it_was_answered(history) -> None:
    history.asked()
    history.broke("kill-balancer", 0.1, 0.2)
    history.ran(begin=0.1, end=0.2, worker="w1")
    history.replied(at=0.3)
    history.ran(begin=0.5, end=0.6, worker="w2")
    assert history.found() == []


# --- C9 failed for a reason ---------------------------------------------------------------------


@pytest.mark.parametrize(
    ("kind", "status", "reason"),
    [
        ("echo", 503, "exhausted"),
        ("echo", 504, "deadline"),
        ("echo", 500, "poisoned"),
        ("echo", 503, "no_workers"),
        ("echo", None, ""),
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


def test_a_dead_worker_excuses_the_failure_of_a_once_request_only(
    history,
) -> None:
    history.broke("kill", 0.2, 0.2)
    for op, once in (("often", False), ("once", True)):
        history.asked(op, once=once)
        history.replied(op, 503, "exhausted", may_have_run=True)
    assert history.found() == ["C9"]


@pytest.mark.parametrize(
    ("kind", "begins", "strikes", "found"),
    [
        ("kill", (0, 1, 2), 3, []),
        ("stop", (0, 1, 2), 3, []),
        ("kill", (0, 1), 3, ["C9"]),
        ("kill", (0, 1, 2), 4, ["C9"]),
        ("kill", (0, 1, 2), 2, ["C9"]),
        ("kill", (-0.3, -0.2, -0.1), 3, ["C9"]),
        ("kill", (1, 1, 1), 3, ["C9"]),
        ("latency", (0, 1, 2), 3, ["C9"]),
    ],
)
def test_a_good_request_may_end_as_poisoned_only_if_a_fault_hit_each_of_its_workers(
    history, kind: str, begins: tuple[float, ...], strikes: int, found: list[str]
) -> None:
    history.asked(via_proxy=True)
    tried = (("work-1", "died"),) * strikes
    history.replied("a", 500, "poisoned", at=3, may_have_run=True, tried=tried)
    history.ran(end=None)
    for begin in begins:
        history.broke(kind, begin, begin)
    assert history.found() == found


@pytest.mark.parametrize("shell", ["sync", "req", "dealer"])
@pytest.mark.parametrize("fault", ["kill", "stop", "crash", "hang", "kill-balancer"])
def test_a_503_after_a_crash_or_freeze_is_found_unless_the_request_is_once(
    history, fault: str, shell: str
) -> None:
    history.broke(fault, 0.1, 0.2)
    history.asked(shell=shell)
    history.replied("a", 503, "exhausted", may_have_run=True)
    assert history.found() == ["C9"]
    history.asked(shell=shell, once=True)
    assert history.found() == []


@pytest.mark.parametrize("fault", ["kill", "kill-balancer"])
def test_a_killed_balancer_excuses_a_missing_reply_and_a_killed_worker_does_not(
    history, fault: str
) -> None:
    history.asked(kind="hurried", timeout_s=0.1, shell="dealer")
    history.broke(fault, 0.05, 0.1)
    history.replied("a", None, at=0.6)
    assert history.found() == (["C9"] if fault == "kill" else [])


@pytest.mark.parametrize(("at", "expected"), [(0.2, ["C9"]), (0.26, []), (0.35, [])])
def test_a_deadline_that_had_not_come_is_found(history, at: float, expected: list[str]) -> None:
    history.asked(kind="hurried", timeout_s=0.3)
    history.replied("a", 504, "deadline", at=at)
    assert history.found() == expected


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


def test_an_excuse_ends_some_time_after_the_fault(history) -> None:
    history.broke("drain", 0.0, 1.0)
    for op, at in (("during", 0.5), ("after", 30.0)):
        history.asked(op, at=at)
        history.replied(op, 503, "draining", at=at + 0.1)
    assert history.found() == ["C9"]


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


def test_unreachable_is_excused_during_an_outage_only_if_the_timeout_has_passed(history) -> None:
    history.broke("kill-launcher", 0.1, 0.6)
    for op, timeout_s in (("over", 0.5), ("not over", 5.0)):
        history.asked(op, kind="hurried", timeout_s=timeout_s)
        history.replied(op, 503, "unreachable", at=0.55)
    assert history.found() == ["C9"]


def test_a_mostly_declined_request_may_be_exhausted_only_while_the_cluster_drains(history) -> None:
    for begin in (0.0, 100.0):
        history.asked(f"at {begin}", kind="empty", at=begin)
        history.replied(f"at {begin}", 503, "exhausted", at=begin + 0.5)
    history.broke("drain", 0.2, 1.0)
    assert history.found() == ["C9"]


def test_a_mostly_declined_request_is_exhausted_only_after_waiting_for_a_killed_worker(
    history,
) -> None:
    for begin, took_s in ((0.0, 3.1), (10.0, 2.9), (100.0, 3.1)):
        history.asked(f"at {begin}", kind="empty", at=begin)
        history.replied(f"at {begin}", 503, "exhausted", at=begin + took_s)
    history.broke("kill", 0.2, 0.2)
    history.broke("kill", 10.2, 10.2)
    assert history.found() == ["C9", "C9"]  # it did not wait; nobody was killed


@pytest.mark.parametrize(
    ("once", "attempts", "fault", "found"),
    [
        (True, "empty died", "kill", []),
        (True, "died died", "kill", ["C9"]),
        (False, "died", "kill", ["C9"]),
        (True, "empty", "kill", ["C9"]),
        (True, "died", "stop-balancer", ["C9"]),
    ],
)
def test_a_declined_once_request_ends_with_its_worker(history, once, attempts, fault, found):
    history.asked(kind="empty", once=once)
    tried = tuple(zip(("w1", "w2"), attempts.split(), strict=False))
    history.replied("a", 503, "exhausted", may_have_run=True, tried=tried)
    history.broke(fault, 0.2, 0.2)
    assert history.found() == found


@pytest.mark.parametrize("fault", ["descriptors", "stop-balancer"])
def test_unreachable_is_excused_only_for_a_short_timeout_during_the_fault(
    history, fault: str
) -> None:
    for op, kind, at in (
        ("hurried", "hurried", 0.0),
        ("echo", "echo", 0.0),
        ("late", "hurried", 9.0),
    ):
        history.asked(op, kind=kind, at=at, timeout_s=0.2)
        history.replied(op, 503, "unreachable", at=at + 0.25)
    history.broke(fault, 0.0, 0.3)
    assert history.found() == ["C9", "C9"]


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


@pytest.mark.parametrize(("at", "found"), [(0.3, ["C9"]), (12.0, [])])
def test_an_untimed_run_reports_only_failures_that_came_quickly(history, at, found):
    history.asked()
    history.replied(status=503, reason="no_workers", at=at)
    assert "C9" in history.found()
    assert history.found(is_timed=False) == found
