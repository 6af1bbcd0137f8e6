"""The figures that the balancer counts add up."""

import json
import tracemalloc
from collections.abc import Callable
from dataclasses import replace
from typing import Any

import pytest

from balancer.protocol.control.histogram import from_json, quantile_s
from balancer.protocol.default_limits import Limits
from balancer.protocol.vocabulary import (
    AttemptFailure,
    ClientId,
    FailedAttempt,
    Outcome,
    Reason,
    RequestId,
    Sticky,
    UnfinishedAttempt,
    WorkerId,
    WorkerReply,
)
from balancer.router.core import events as ev
from balancer.router.core.actions import (
    Action,
    Answer,
    AttemptFailed,
    Forget,
    ForwardBatch,
    Hedge,
    Refuse,
    ReplyDropped,
)
from balancer.router.core.dispatcher import Dispatcher
from balancer.router.core.events import Event
from balancer.router.reports import traces
from balancer.router.reports.monitoring import UNCOUNTED_MAX
from tests.unit.router.reports.monitored_core import (
    NOW,
    OTHER,
    A,
    B,
    DatingObserver,
    R,
    Story,
    answer,
    arrived,
    forward,
    stories,
)

# --- figures --------------------------------------------------------------------------------------


def test_the_totals_add_up(story: Story) -> None:
    story.at(NOW, arrived(), forward(A, 1))
    story.at(NOW + 1, None, AttemptFailed(A, R, 1, AttemptFailure.TIMEOUT, 1.0), forward(B, 2))
    story.at(NOW + 2, None, answer(B, 2, FailedAttempt("a-1", AttemptFailure.TIMEOUT, 1.0)))
    story.at(NOW + 3, None, ReplyDropped(A, R))
    story.at(NOW + 4, arrived(), Refuse(R, Reason.QUEUE_FULL))
    story.at(NOW + 5, arrived(), forward(A, 1))
    story.at(NOW + 6, None, answer(A, 1, status=500))
    story.at(NOW + 7, arrived())
    story.at(NOW + 8, None, Forget(R))
    story.at(NOW + 9, ev.RequestUnreadable(R, ClientId(b"c"), ""), Refuse(R, Reason.MALFORMED))
    assert story.totals() == {
        "requests": 5,
        "tries": 3,
        "failovers": 1,
        "hedged": 0,
        "batches": 0,
        "batched": 0,
        "late_replies": 1,
        "ejections": 0,
        "clients_gone": 1,
        "open": 0,
        "answered": 4,
        "by_status": {"200": 1, "400": 1, "500": 1, "503": 1},
        "by_reason": {"handler_error": 1, "malformed": 1, "queue_full": 1},
        "retry_budget": {"spent": 0, "allowed": 0.0},
    }


def test_a_hedge_is_counted_and_traced_but_no_failure(story: Story) -> None:
    story.at(NOW, arrived(), forward(A, 1))
    story.at(NOW + 1, None, Hedge(forward(B, 2), A, 1.0, NOW))
    slow = FailedAttempt("a-1", AttemptFailure.HEDGED, 1.0)
    assert story.lines(NOW + 2, None, answer(B, 2, slow)) == []
    story.at(NOW + 3, None, ReplyDropped(A, R))
    totals = story.totals()
    assert (totals["tries"], totals["failovers"], totals["hedged"]) == (2, 0, 1)
    [trace] = stories(story, NOW + 3)
    assert [(one["worker"], one["attempt"], one["ended"]) for one in trace["tries"]] == [
        ("a-1", 1, "hedged"),
        ("b-1", 2, "answer"),
    ]


def test_a_slow_worker_that_answers_after_all_does_so_with_its_own_attempt(story: Story) -> None:
    story.at(NOW, arrived(), forward(A, 1))
    story.at(NOW + 1, None, Hedge(forward(B, 2), A, 1.0, NOW))
    late = answer(A, 2, FailedAttempt("a-1", AttemptFailure.HEDGED, 1.0))
    second = UnfinishedAttempt(B, 2, NOW + 1)
    story.at(NOW + 2, None, replace(late, started_at=NOW, attempt=1, unfinished=(second,)))
    [trace] = stories(story, NOW + 3)
    assert [(one["worker"], one["attempt"], one["ended"]) for one in trace["tries"]] == [
        ("a-1", 1, "hedged"),
        ("b-1", 2, "running"),
        ("a-1", 1, "answer"),
    ]


def test_if_one_of_two_workers_fails_the_log_says_that_the_other_goes_on(story: Story) -> None:
    story.at(NOW, arrived(), forward(A, 1))
    story.at(NOW + 1, None, Hedge(forward(B, 2), A, 1.0, NOW))
    failed = AttemptFailed(A, R, 2, AttemptFailure.GARBLED, 2.0, has_other_attempt=True)
    assert story.lines(NOW + 2, None, failed) == [
        "warning: request boot-7 got an invalid reply from a-1 after 2.00 s; another worker is "
        "still running it"
    ]


def test_batches_and_what_is_in_them_are_counted(story: Story) -> None:
    story.at(NOW, None, ForwardBatch(A, (forward(A, 1), forward(A, 2, RequestId(8)))))
    story.at(NOW, None, ForwardBatch(B, tuple(forward(B, 1, RequestId(n)) for n in (9, 10, 11))))
    totals = story.totals()
    assert (totals["batches"], totals["batched"]) == (2, 5)
    assert (totals["tries"], totals["failovers"]) == (5, 1)


def test_a_failed_try_that_goes_on_in_a_batch_says_so(story: Story) -> None:
    story.at(NOW - 0.1, arrived(), forward(A, 1))
    batch = ForwardBatch(B, (forward(B, 1, RequestId(8)), forward(B, 2)))
    assert story.lines(NOW, None, AttemptFailed(A, R, 1, AttemptFailure.GARBLED, 0.1), batch) == [
        "warning: request boot-7 got an invalid reply from a-1 after 100 ms; "
        "forwarded to b-1 (attempt 2)"
    ]


def test_each_request_of_a_batch_that_failed_says_where_it_goes(story: Story) -> None:
    one, two = RequestId(1), RequestId(2)
    story.at(NOW, arrived(one))
    story.at(NOW, arrived(two))
    story.at(NOW, None, ForwardBatch(A, (forward(A, 1, one), forward(A, 1, two))))
    failed = [AttemptFailed(A, request, 1, AttemptFailure.DIED, 0.1) for request in (one, two)]
    elsewhere = [forward(B, 2, one), forward(WorkerId("c-1", 1), 2, two)]
    told = story.lines(NOW + 0.1, None, *failed, *elsewhere)
    assert [line.rpartition("; ")[2] for line in told] == [
        "forwarded to b-1 (attempt 2)",
        "forwarded to c-1 (attempt 2)",
    ]


def test_each_worker_has_its_figures() -> None:
    dispatcher = Dispatcher(Limits(try_timeout_s=1.0), ["a"])
    monitoring = DatingObserver(str)

    def at(now: float, event: Event) -> None:
        monitoring.record(now, event, dispatcher.step(event, now))

    at(NOW, ev.SlotAdded("a-1", "a"))
    at(NOW, ev.SlotAdded("a-2", "a"))
    for worker in (A, WorkerId("a-2", 1)):
        at(NOW, ev.WorkerConnected(worker))
        at(NOW, ev.WorkerReady(worker))
    at(NOW, arrived())
    at(NOW + 0.25, ev.ReplyArrived(A, WorkerReply(Outcome.EMPTY)))
    at(NOW + 0.75, ev.ReplyArrived(WorkerId("a-2", 1), WorkerReply(Outcome.ANSWER, value=b"\x01")))
    at(NOW + 1.0, arrived(RequestId(8)))
    snapshot = monitoring.snapshot(dispatcher, NOW + 1.5)
    assert snapshot["workers"] == {
        "a-1": figures("idle", empty=1, busy_ms=250.0),
        "a-2": figures(
            "busy",
            served=1,
            busy_ms=500.0,
            p50_ms=500.0,
            p99_ms=500.0,
            request="8",
            request_age_ms=500.0,
            overdue_s=-0.5,
        ),
    }
    assert snapshot["queue"] == {"length": 0, "bytes": 0}
    assert snapshot["draining"] is False
    assert json.loads(json.dumps(snapshot)) == snapshot


def test_the_percentiles_of_a_worker_are_of_its_own_tries(story: Story) -> None:
    for took_s in (0.09, *[0.005] * 68, *[0.001] * 30, 0.06):
        story.at(NOW, arrived())
        story.at(NOW + 1, None, forward(A, 1))
        story.at(NOW + 1 + took_s, None, answer(A, 1))
    figures_of_a = story.monitoring.snapshot(Dispatcher(Limits(), []), NOW)["workers"]["a-1"]
    assert (figures_of_a["p50_ms"], figures_of_a["p99_ms"]) == (5.0, 63.0)


def test_an_ejected_worker_says_when_it_is_back() -> None:
    dispatcher = Dispatcher(Limits(ejection_tries=1, ejection_s=5.0), ["a"])
    monitoring = DatingObserver(str)
    for event in (
        *(ev.SlotAdded("a-1", "a"), ev.WorkerConnected(A), ev.WorkerReady(A)),
        *(ev.SlotAdded("b-1", "a"), ev.WorkerConnected(B), ev.WorkerReady(B)),
        ev.RequestArrived(R, ClientId(b"client"), once=True),
        ev.ReplyArrived(A, WorkerReply(Outcome.GARBLED)),
    ):
        monitoring.record(NOW, event, dispatcher.step(event, NOW))
    shown = monitoring.snapshot(dispatcher, NOW + 1.3)["workers"]["a-1"]
    assert (shown["state"], shown["back_in_s"]) == ("ejected", 3.7)


def test_only_the_first_three_requests_of_a_batch_are_named() -> None:
    monitoring = DatingObserver(str)
    named = [monitoring.names([RequestId(n) for n in range(held)]) for held in (0, 1, 3, 4, 64)]
    assert named == [None, "0", "0, 1, 2", "0, 1, 2, 1 more", "0, 1, 2, 61 more"]


def figures(state: str, **others: object) -> dict[str, object]:
    nothing: dict[str, object] = {
        "served": 0,
        "busy_ms": 0.0,
        **{why.value: 0 for why in AttemptFailure},
    }
    nothing |= {"errors": 0, "p50_ms": None, "p99_ms": None}
    return {"state": state, **nothing, **others}


def test_nothing_is_kept_of_a_request_that_is_over(story: Story) -> None:
    """However it ended: the same number may come again, and its time counts from then."""
    ends: list[Action] = [
        answer(A, 2, FailedAttempt("a-1", AttemptFailure.DIED, 0.1)),
        Refuse(R, Reason.DEADLINE),
        Forget(R),
    ]
    for number, end in enumerate(ends):
        begin = NOW + 10 * number
        story.at(begin, arrived(), forward(A, 1))
        story.at(begin + 0.1, None, AttemptFailed(A, R, 1, AttemptFailure.DIED, 0.1), forward(A, 2))
        story.at(begin + 0.5, None, end)
        story.at(begin + 1.0, arrived())
        (line,) = story.lines(begin + 1.25, None, Refuse(R, Reason.EXHAUSTED))
        assert "250 ms" in line
        before, last = stories(story, begin + 2.0, last=2)
        assert (len(before["tries"]) > 0, last["tries"]) == (True, [])


def pool_named(name: str, snapshot: dict[str, Any]) -> dict[str, Any]:
    return next(pool for pool in snapshot["pools"] if pool["name"] == name)


def test_each_pool_has_its_times_and_the_ends_of_its_tries() -> None:
    dispatcher = Dispatcher(Limits(), ["a", "b"])
    monitoring = DatingObserver(str)
    for slot in ("a-1", "b-1"):
        monitoring.record(NOW, ev.SlotAdded(slot, slot[0]), [])
    monitoring.record(NOW, arrived(), [])
    monitoring.record(NOW + 0.02, None, [forward(A, 1)])
    failed = AttemptFailed(A, R, 1, AttemptFailure.DIED, 0.1)
    monitoring.record(NOW + 0.12, None, [failed, forward(B, 2)])
    monitoring.record(
        NOW + 0.17, None, [answer(B, 2, FailedAttempt("a-1", AttemptFailure.DIED, 0.1))]
    )
    monitoring.record(NOW + 1.0, arrived(), [])
    monitoring.record(NOW + 1.001, None, [forward(B, 1)])
    monitoring.record(NOW + 1.002, None, [answer(B, 1)])
    monitoring.record(NOW + 2.0, arrived(), [])
    monitoring.record(NOW + 2.5, None, [Refuse(R, Reason.NO_WORKERS)])
    snapshot = monitoring.snapshot(dispatcher, NOW + 3)
    a, b, nobody = (pool_named(name, snapshot) for name in ("a", "b", ""))
    assert [pool["tries"]["died"] for pool in (a, b)] == [1, 0]
    assert [pool["tries"]["answer"] for pool in (a, b)] == [0, 2]
    assert quantile_of(a["queue_time"], 0.5) == pytest.approx(0.02)
    assert a["latency"]["counts"] == {}
    assert b["queue_time"]["sum_s"] == pytest.approx(0.001), "of the request that began there"
    assert b["latency"]["sum_s"] == pytest.approx(0.172)
    assert quantile_of(b["latency"], 1.0) == pytest.approx(0.2)
    assert nobody["latency"]["sum_s"] == pytest.approx(0.5)
    assert nobody["tries"]["answer"] == 0, "a refusal is no answered try"


def test_a_trace_says_whether_the_worker_of_the_key_answered(story: Story) -> None:
    story.at(NOW, arrived(), forward(A, 1))
    story.at(NOW + 0.001, None, replace(answer(A, 1), sticky=Sticky.MOVED))
    story.at(NOW + 1, arrived(), forward(A, 1))
    story.at(NOW + 1.001, None, answer(A, 1))
    assert [trace["sticky"] for trace in stories(story, NOW + 2, last=2)] == ["moved", None]
    assert story.totals()["answered"] == 2


def test_the_errors_of_a_handler_count_for_its_pool(story: Story) -> None:
    story.at(NOW, ev.SlotAdded("a-1", "a"))
    story.at(NOW, ev.SlotAdded("b-1", "b"))
    for status in (200, 500, 200, 500, 500):
        story.at(NOW, arrived(), forward(A, 1))
        story.at(NOW + 0.001, None, answer(A, 1, status=status))
    pools = story.monitoring.snapshot(Dispatcher(Limits(), []), NOW + 3)["pools"]
    assert [pool["errors"] for pool in pools if pool["name"] == "a"] == [3]
    assert sum(pool["errors"] for pool in pools) == 3


def test_only_the_first_try_tells_how_long_a_request_was_queued(story: Story) -> None:
    story.at(NOW, ev.SlotAdded("a-1", "a"))
    story.at(NOW, arrived())
    story.at(NOW + 0.25, None, forward(A, 1))
    story.at(NOW + 0.5, None, AttemptFailed(A, R, 1, AttemptFailure.DIED, 0.25), forward(A, 2))
    story.at(NOW + 1.5, None, AttemptFailed(A, R, 2, AttemptFailure.DIED, 1.0), forward(A, 3))
    story.at(NOW + 2.0, None, answer(A, 3, FailedAttempt("a-1", AttemptFailure.DIED, 0.25)))
    pools = story.monitoring.snapshot(Dispatcher(Limits(), []), NOW + 3)["pools"]
    assert pool_named("a", {"pools": pools})["queue_time"]["sum_s"] == 0.25


def quantile_of(times: dict[str, Any], share: float) -> float | None:
    return quantile_s(from_json(times["counts"]), share)


def test_the_totals_include_answers_whose_counting_was_deferred(story: Story) -> None:
    for number in range(2 * UNCOUNTED_MAX + 3):
        story.at(NOW, arrived(), forward(A, 1))
        story.at(NOW + 0.001, None, answer(A, 1))
        assert story.totals()["answered"] == number + 1
    for _ in range(2 * UNCOUNTED_MAX + 3):
        story.at(NOW, arrived(), forward(A, 1))
        story.at(NOW + 0.001, None, answer(A, 1))
    assert story.totals()["answered"] == 2 * (2 * UNCOUNTED_MAX + 3)


def left_behind_bytes(do: Callable[[], None]) -> int:
    """What is kept of it, beyond what is kept after it was done once."""
    tracemalloc.start()
    try:
        do()
        before, _ = tracemalloc.get_traced_memory()
        do()
        after, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    return after - before


@pytest.fixture
def forgetful(monkeypatch: pytest.MonkeyPatch) -> Story:
    """It keeps few traces, so that few requests fill its memory."""
    monkeypatch.setattr(traces, "TRACES_MAX", 20)
    return Story()


def test_answers_do_not_accumulate_memory_if_no_status_is_asked_for(forgetful: Story) -> None:
    def answer_many() -> None:
        for number in range(2 * UNCOUNTED_MAX):
            forgetful.at(NOW + number, arrived(), forward(A, 1))
            forgetful.at(NOW + number + 0.001, None, answer(A, 1))

    assert left_behind_bytes(answer_many) < 8_000


@pytest.mark.slow
@pytest.mark.parametrize(
    "trouble",
    [
        [Refuse(R, Reason.QUEUE_FULL)],
        [AttemptFailed(A, R, 1, AttemptFailure.EMPTY, 0.1), Refuse(R, Reason.EXHAUSTED)],
        [AttemptFailed(A, R, 1, AttemptFailure.DIED, 0.1), Forget(R)],
        [answer(A, 1, status=500)],
    ],
)
def test_failures_do_not_accumulate_memory(forgetful: Story, trouble: list[Action]) -> None:
    def much_of_it() -> None:
        for _ in range(2 * UNCOUNTED_MAX):
            forgetful.at(NOW, arrived(), forward(A, 1))
            forgetful.at(NOW + 0.1, None, *trouble)

    assert left_behind_bytes(much_of_it) < 8_000


def test_the_busy_time_of_a_batch_is_counted_once(story: Story) -> None:
    story.at(NOW, arrived(RequestId(1)))
    story.at(NOW, arrived(RequestId(2)))
    batch = ForwardBatch(A, (forward(A, 1, RequestId(1)), forward(A, 1, RequestId(2))))
    story.at(NOW, None, batch)
    both = [Answer(RequestId(n), A, WorkerReply(Outcome.ANSWER), 1, ()) for n in (1, 2)]
    story.at(NOW + 0.5, None, *both)
    dispatcher = Dispatcher(Limits(), ["a"])
    dispatcher.step(ev.SlotAdded("a-1", "a"), NOW)
    figures_of_a = story.monitoring.snapshot(dispatcher, NOW)["workers"]["a-1"]
    assert (figures_of_a["served"], figures_of_a["busy_ms"]) == (2, 500.0)


@pytest.mark.parametrize(
    "last",
    [
        answer(A, 1, status=500),
        AttemptFailed(A, R, 1, AttemptFailure.DIED, 0.25),
        ReplyDropped(A, R),
    ],
)
def test_busy_time_includes_a_deferred_answer_and_the_attempt_after_it(
    story: Story, last: Action
) -> None:
    story.at(NOW, arrived(OTHER), forward(A, 1, OTHER))
    story.at(NOW + 0.5, None, Answer(OTHER, A, WorkerReply(Outcome.ANSWER), 1, ()))
    story.at(NOW + 0.5, arrived(), forward(A, 1))
    story.at(NOW + 0.75, None, last)
    assert busy_ms(story) == 750.0


def busy_ms(story: Story) -> float:
    dispatcher = Dispatcher(Limits(), ["a"])
    dispatcher.step(ev.SlotAdded("a-1", "a"), NOW)
    spent: float = story.monitoring.snapshot(dispatcher, NOW)["workers"]["a-1"]["busy_ms"]
    return spent


def test_the_busy_time_of_an_overdue_worker_is_counted_once_up_to_its_late_reply(
    story: Story,
) -> None:
    story.at(NOW, arrived(), forward(A, 1))
    story.at(NOW + 1.0, None, AttemptFailed(A, R, 1, AttemptFailure.TIMEOUT, 1.0), forward(B, 2))
    assert busy_ms(story) == 1000.0
    story.at(NOW + 1.2, None, answer(B, 2, FailedAttempt("a-1", AttemptFailure.TIMEOUT, 1.0)))
    story.at(NOW + 1.8, None, ReplyDropped(A, R))
    assert busy_ms(story) == 1800.0
    assert story.totals()["late_replies"] == 1


def test_busy_time_adds_an_answered_and_a_failed_attempt(story: Story) -> None:
    story.at(NOW, arrived(), forward(A, 1))
    story.at(NOW + 1.0, None, answer(A, 1))
    story.at(NOW + 1.0, arrived(), forward(A, 1))
    story.at(NOW + 2.0, None, AttemptFailed(A, R, 1, AttemptFailure.DIED, 1.0))
    assert busy_ms(story) == 2000.0


def test_each_try_is_timed_by_itself(story: Story) -> None:
    for start in (NOW, NOW + 10):
        story.at(start, arrived())
        story.at(start + 0.5, None, forward(A, 1))
        story.at(start + 0.7503, None, answer(A, 1))
    for told in stories(story, NOW + 20):
        assert (told["state"], told["status"], told["reason"]) == ("answered", 200, "")
        assert (told["queued_ms"], told["took_ms"]) == (500.0, 750.3)
        assert told["tries"] == [
            {"worker": "a-1", "attempt": 1, "after_ms": 500.0, "took_ms": 250.3, "ended": "answer"}
        ]


def test_a_slot_that_changes_its_pool_counts_for_the_new_one(story: Story) -> None:
    story.at(NOW, ev.SlotAdded("a-1", "old"))
    story.at(NOW, ev.SlotAdded("a-1", "new"))
    story.at(NOW, arrived(), forward(A, 1))
    story.at(NOW + 1, None, answer(A, 1))
    pools = story.monitoring.snapshot(Dispatcher(Limits(), []), NOW)["pools"]
    answers = {pool["name"]: pool["tries"]["answer"] for pool in pools}
    assert answers == {"": 0, "old": 0, "new": 1}
