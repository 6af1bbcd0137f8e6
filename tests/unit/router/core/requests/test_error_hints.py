"""Each refusal has a hint that fits what has happened."""

import pytest

from balancer.protocol.pool_settings import PoolSettings, WorkerRange
from balancer.protocol.vocabulary import Exit, Outcome, RetryLater
from balancer.router.core.events import (
    DrainStarted,
    ReplyArrived,
    RequestsArrived,
    SlotRemoved,
    WorkerLost,
)
from balancer.router.core.requests.error_texts import ERRORS, LONGER_TRY_TIMEOUT
from tests.support.core.failure_sequences import MODES
from tests.support.core.story import (
    POOL,
    START,
    Story,
    answer,
    comes_up,
    crashes,
    dies,
    empty,
    nothing,
    request,
    worker_id,
)
from tests.support.core.true_hints import assert_hints_are_true

LONGER = "give the call a longer timeout"


@pytest.mark.slow
@pytest.mark.parametrize("mode", MODES)
@pytest.mark.parametrize("workers", [1, 2])
def test_the_hint_is_true_after_any_failures(mode, workers):
    assert_hints_are_true(mode, workers)


@pytest.mark.parametrize(
    ("once", "failure", "hint"),
    [
        (
            True,
            dies("a"),
            "the request has the option 'once', so it was not sent to another worker; a died while "
            "it had the",
        ),
        (False, nothing("a"), "a returned None or an empty text"),
    ],
)
def test_the_hint_explains_the_last_attempt(once, failure, hint):
    story = Story("a")
    story.at(START, request(1, once=once), failure)
    assert story.refusal().detail.startswith(hint)


@pytest.mark.parametrize("once", [False, True])
@pytest.mark.parametrize("workers", ["a", "abcd"])
def test_every_end_of_a_slow_job_gives_the_same_fix(workers, once):
    story = Story(*workers, try_timeout_s=2.0, replaces_killed=True)
    story.at(START, request(1, once=once))
    assert any("1 <- 50" in line for second in range(31) for line in story.at(START + second))
    assert story.refusal().detail.endswith("set try_timeout above your longest job")


def test_a_stop_that_ends_a_request_names_its_limit():
    story = Story("a")
    story.at(START, request(1), DrainStarted(1.0))
    story.at(START + 1)
    assert "drain_timeout" in story.refusal().detail


def test_a_hang_is_not_hidden_behind_later_declines():
    story = Story(pools={"x": "a", "y": "b", "z": "c"})
    story.at(START, request(1))
    story.at(START + 11, empty("b"), nothing("c"))
    hint = "a took longer than try_timeout: set try_timeout above your longest job"
    assert story.refusal().detail.startswith(hint)


def test_a_pool_without_a_worker_is_not_hidden_behind_a_none():
    story = Story(pools={"x": "-a", "y": "b"}, revive_grace_s=1.0)
    story.at(START, request(1), nothing("b"))
    story.at(START + 2)
    hint = "no worker of x is up: see the log; b returned None or an empty text"
    assert story.refusal().detail == hint


@pytest.mark.parametrize("has_died", [False, True])
def test_the_wait_for_a_start_is_not_called_a_wait_in_the_queue(has_died):
    story = Story("a" if has_died else "-a", revive_grace_s=10.0)
    story.at(START, request(1, timeout_s=6.0), *[dies("a")] * has_died)
    story.at(START + 4, *comes_up("a#2"))
    story.at(START + 6)
    wait = f"it waited 4.0 s for a worker that was starting or down: see the log, or {LONGER}"
    death = "a died while it had the request; " * has_died
    assert story.refusal().detail == f"{death}a was busy with the request; {wait}"


@pytest.mark.parametrize(
    ("waited_s", "hint"),
    [
        (0.5, f"a was busy with the request: {LONGER}"),
        (
            4.0,
            f"a was busy with the request; it waited 4.0 s in the queue: add workers, or {LONGER}",
        ),
    ],
)
def test_only_a_long_wait_in_the_queue_is_named(waited_s, hint):
    story = Story("a")
    story.at(START, request(1), request(2, timeout_s=6.0))
    story.at(START + waited_s, answer("a"))
    story.at(START + 6)
    assert story.refusal().detail == hint


BEHIND_OVERDUE = ", behind workers that still run requests which have timed out: see the log"


@pytest.mark.parametrize(
    ("limits_of_others", "cause"),
    [
        ([{"try_timeout_s": 1.0, "once": True}], BEHIND_OVERDUE),
        ([{"try_timeout_s": 3.5, "once": True}], BEHIND_OVERDUE),
        ([{"timeout_s": 1.0}], BEHIND_OVERDUE),
        ([{"timeout_s": 1.0}, {}], BEHIND_OVERDUE),
        ([{"timeout_s": 1.0}, {}, {}], ": add workers"),
        ([{"timeout_s": 3.5}], ": add workers"),
    ],
)
def test_a_caller_behind_overdue_workers_is_not_told_to_add_workers(limits_of_others, cause):
    story = Story(*"abc"[: len(limits_of_others)], try_timeout_s=20.0, is_ours=False)
    story.at(START, *(request(number, **one) for number, one in enumerate(limits_of_others)))
    story.at(START + 1)
    story.at(START + 3, request(9, timeout_s=1.0))
    story.at(START + 3.5)
    story.at(START + 4)
    assert story.refusal().detail == f"it waited 1.0 s in the queue{cause}, or {LONGER}"


def test_the_wait_of_an_item_before_its_timeout_began_is_not_named():
    story = Story("a")
    story.at(START, request(1), request(2, timeout_s=2.0, is_item=True))
    story.at(START + 5, answer("a"))
    story.at(START + 7)
    assert story.refusal().detail == f"a was busy with the request: {LONGER}"


def test_a_slow_decline_is_not_called_a_wait():
    story = Story("a", "b")
    story.at(START, request(1, timeout_s=2.0))
    story.at(START + 1.9999, empty("a"))
    assert story.refusal().detail == (
        f"too little time was left to send the request to a worker: {LONGER}"
    )


def test_the_last_wait_is_named_however_short_it_was():
    story = Story(pools={"x": "a", "y": "-b"}, revive_grace_s=10.0)
    story.at(START, request(1, timeout_s=2.0))
    story.at(START + 1.95, empty("a"))
    story.at(START + 2)
    assert story.refusal().detail.startswith("it waited 0.050 s for a worker that was starting")


def test_the_delay_after_a_retry_is_named():
    story = Story("a")
    retry = RetryLater(Outcome.RETRY, delay_s=29.0)
    story.at(START, request(1), ReplyArrived(worker_id("a"), retry))
    story.at(START + 30)
    delay = "it waited 29.0 s because the handler asked for a later attempt"
    assert story.refusal().detail == f"a was busy with the request; {delay}: {LONGER}"


def test_a_call_with_its_own_try_timeout_is_not_advised_to_change_the_clusters():
    story = Story("a")
    story.at(START, request(1, try_timeout_s=60.0))
    story.at(START + 30)
    assert story.refusal().detail == f"a was busy with the request: {LONGER}"


def test_requests_that_arrive_together_have_waited_in_the_queue():
    story = Story("a")
    story.at(START, request(1), RequestsArrived((request(2, timeout_s=2.0), request(3))))
    story.at(START + 2)
    assert story.refusal().detail.startswith("it waited 2.0 s in the queue")


def test_a_pool_that_starts_its_first_worker_on_demand_has_no_worker_up():
    story = Story("-a", "-b", settings={POOL: PoolSettings(range=WorkerRange(0))})
    story.at(START, request(1, timeout_s=2.0))
    story.at(START + 2)
    assert story.refusal().detail.startswith("no worker is up: all are starting or down")


def test_a_kill_at_the_memory_limit_is_named_once():
    story = Story("a", strikes=1)
    story.at(START, request(1), WorkerLost(worker_id("a"), is_over_memory=True))
    assert story.refusal().detail.startswith("a was killed because it exceeded its memory limit")


def test_the_wait_for_the_end_of_a_killed_run_is_named():
    story = Story("a", "b", ends_killed=False)
    story.at(START, request(1, timeout_s=12.0))
    story.at(START + 12)
    assert story.refusal().detail == (
        "a took longer than try_timeout: set try_timeout above your longest job; "
        f"it waited 2.0 s for its last run to end: see the log, or {LONGER}"
    )


@pytest.mark.parametrize("timeout_s", [5.0, 60.0])
def test_a_504_in_the_first_attempt_with_a_default_limit_says_how_to_get_a_failover(timeout_s):
    story = Story("a", "b", has_default_limit=True)
    story.at(START, request(1, timeout_s=timeout_s))
    story.at(START + timeout_s)
    assert story.refusal().detail == (
        f"a was busy with the request: {LONGER}, or if it hangs, set a shorter try_timeout for a "
        "failover"
    )


def test_a_504_after_a_failover_does_not_advise_a_shorter_try_timeout():
    story = Story("a", "b", has_default_limit=True)
    story.at(START, request(1, timeout_s=5.0), empty("a"))
    story.at(START + 5)
    assert story.refusal().detail == f"b was busy with the request: {LONGER}"


@pytest.mark.parametrize(
    ("own_s", "fix"),
    [(2.0, "set try_timeout above your longest job"), (20.0, LONGER_TRY_TIMEOUT)],
)
def test_a_try_timeout_that_only_lengthens_is_named_only_if_it_has_counted(own_s, fix):
    story = Story("a")
    story.at(START, request(1, try_timeout_s=own_s, only_lengthens=True))
    story.at(START + 20)
    assert story.refusal().detail == f"a took longer than try_timeout: {fix}"


@pytest.mark.parametrize(
    ("losses", "causes"),
    [
        (
            [crashes("a"), crashes("b")],
            "a and b died while they had the request (killed by SIGSEGV)",
        ),
        (
            [crashes("a", "exited with code 7"), dies("b")],
            "a died while it had the request (exited with code 7); b died while it had the request",
        ),
        (
            [dies("a"), WorkerLost(worker_id("b"), is_over_memory=True, exit=Exit("killed"))],
            "a died while it had the request; b was killed because it exceeded its memory limit",
        ),
    ],
)
def test_the_hint_says_how_each_worker_has_ended_but_not_where(losses, causes):
    story = Story("a", "b", is_ours=False)
    story.at(START, request(1), *losses)
    story.at(START + 30)
    assert causes in story.refusal().detail
    assert "jobs.py" not in story.refusal().detail


def test_a_death_is_not_described_by_the_end_of_the_slots_earlier_process():
    story = Story("a")
    story.at(START, crashes("a"), *comes_up("a#2"), request(1, once=True), SlotRemoved("a"))
    assert "a died while it had the request" in story.refusal().detail
    assert "SIGSEGV" not in story.refusal().detail


def test_after_kills_from_outside_the_error_does_not_say_who_has_killed() -> None:
    story = Story(*"abcdefghij")
    story.at(1000.0, request(1))
    kills = [WorkerLost(worker_id(slot), exit=Exit("killed by SIGKILL", "")) for slot in "abc"]
    story.at(1000.1, *kills)
    refusal = story.refusal()
    assert f"{ERRORS[refusal.reason]} {refusal.detail}" == (
        "Error 500: Poisoned. Too many workers died or hung with this request. "
        "a, b and c died while they had the request (killed by SIGKILL)"
    )
