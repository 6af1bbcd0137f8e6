"""The traces of the latest requests."""

import pytest

from balancer.cli.events_and_trace import format_trace
from balancer.protocol.default_limits import Limits
from balancer.protocol.vocabulary import (
    AttemptFailure,
    ClientId,
    Exit,
    FailedAttempt,
    Outcome,
    Reason,
    RequestId,
    WorkerId,
    WorkerReply,
)
from balancer.router.core import events as ev
from balancer.router.core.actions import Answer, AttemptFailed, Forget, Refuse
from balancer.router.core.dispatcher import Dispatcher
from balancer.router.core.events import Event
from balancer.router.reports.traces import TRACES_MAX
from tests.unit.router.reports.monitored_core import (
    NOW,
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
from tests.unit.router.reports.watched_core import Watched


def test_a_trace_lists_every_attempt(story: Story) -> None:
    story.at(NOW, arrived())
    story.at(NOW + 0.02, None, forward(A, 1))
    story.at(NOW + 0.12, None, AttemptFailed(A, R, 1, AttemptFailure.DIED, 0.1), forward(B, 2))
    story.at(NOW + 0.17, None, answer(B, 2, FailedAttempt("a-1", AttemptFailure.DIED, 0.1)))
    (told,) = stories(story, NOW + 60)
    assert told == {
        "request": "boot-7",
        "arrived_at": "2023-11-14T22:30:00.000+00:00",
        "state": "answered",
        "status": 200,
        "reason": "",
        "error": "",
        "sticky": None,
        "route": None,
        "pools": [],
        "queued_ms": 20.0,
        "took_ms": 170.0,
        "tries": [
            {"worker": "a-1", "attempt": 1, "after_ms": 20.0, "took_ms": 100.0, "ended": "died"},
            {"worker": "b-1", "attempt": 2, "after_ms": 120.0, "took_ms": 50.0, "ended": "answer"},
        ],
    }
    assert stories(story, NOW + 60, request="boot-7") == [told]
    assert stories(story, NOW + 60, request="boot-8") == []


@pytest.mark.slow
def test_good_requests_do_not_displace_the_traces_of_failed_ones(story: Story) -> None:
    story.at(NOW, arrived(), Refuse(R, Reason.NO_WORKERS))
    for number in range(100, 100 + 2 * TRACES_MAX):
        request = RequestId(number)
        story.at(NOW + number, arrived(request), forward(A, 1, request))
        good = Answer(request, A, WorkerReply(Outcome.ANSWER), 1, ())
        story.at(NOW + number + 0.1, None, good)
    later = NOW + 9999
    assert [told["request"] for told in stories(story, later, troubled=True)] == ["boot-7"]
    latest = [told["request"] for told in stories(story, later, last=2)]
    assert latest == [f"boot-{99 + 2 * TRACES_MAX - 1}", f"boot-{99 + 2 * TRACES_MAX}"]
    assert stories(story, later, request="boot-100") == []
    assert len(stories(story, later, last=5000)) == 1 + 1000, "the latest thousand are known"


def test_an_empty_reply_does_not_mark_a_trace_as_troubled(story: Story) -> None:
    tried = FailedAttempt("a-1", AttemptFailure.EMPTY, 0.1)
    for status in (200, 500):
        story.at(NOW, arrived(), forward(A, 1))
        story.at(NOW + 0.1, None, AttemptFailed(A, R, 1, AttemptFailure.EMPTY, 0.1), forward(B, 2))
        story.at(NOW + 0.2, None, answer(B, 2, tried, status=status))
    assert [told["status"] for told in stories(story, NOW + 5, troubled=True)] == [500]
    both = stories(story, NOW + 5)
    assert [told["status"] for told in both] == [200, 500]
    assert [[one["ended"] for one in told["tries"]] for told in both] == [
        ["empty", "answer"],
        ["empty", "error"],
    ]


def test_the_trace_of_an_open_request_names_its_current_worker() -> None:
    dispatcher = Dispatcher(Limits(), ["a"])
    story = Story()

    def at(now: float, event: Event) -> None:
        story.monitoring.record(now, event, dispatcher.step(event, now))

    second, idle = WorkerId("a-2", 1), WorkerId("a-3", 1)
    for worker in (A, second, idle):
        at(NOW, ev.SlotAdded(worker.slot, "a"))
        at(NOW, ev.WorkerConnected(worker))
        at(NOW, ev.WorkerReady(worker))
    at(NOW, arrived())
    at(NOW + 0.5, ev.ReplyArrived(A, WorkerReply(Outcome.EMPTY)))
    (told,) = stories(story, NOW + 2, dispatcher, request="boot-7")
    assert (told["state"], told["took_ms"]) == ("open", 2000.0)
    assert [(one["worker"], one["attempt"], one["ended"]) for one in told["tries"]] == [
        ("a-1", 1, "empty"),
        ("a-2", 2, "running"),
    ]


def test_a_timed_out_attempt_of_an_open_request_is_not_shown_as_running() -> None:
    dispatcher = Dispatcher(Limits(), ["a"])
    story = Story()

    def at(now: float, event: Event | None) -> None:
        actions = dispatcher.expire(now) if event is None else dispatcher.step(event, now)
        story.monitoring.record(now, event, actions)

    patient, hurried = RequestId(8), ev.RequestArrived(R, ClientId(b"client"), try_timeout_s=1.0)
    for worker in (A, WorkerId("a-2", 1)):
        at(NOW, ev.SlotAdded(worker.slot, "a"))
        at(NOW, ev.WorkerConnected(worker))
        at(NOW, ev.WorkerReady(worker))
    at(NOW, hurried)
    at(NOW, arrived(patient))
    at(NOW + 1, None)
    (told,) = stories(story, NOW + 2, dispatcher, request="boot-7")
    assert (told["state"], [one["ended"] for one in told["tries"]]) == ("open", ["timeout"])


def test_the_latest_trace_is_that_of_the_request_that_ended_last(story: Story) -> None:
    other = RequestId(8)
    story.at(NOW, arrived(), forward(A, 1))
    story.at(NOW + 1, arrived(other), forward(B, 1, other))
    story.at(NOW + 2, None, Answer(other, B, WorkerReply(Outcome.ANSWER), 1, ()))
    story.at(NOW + 3, None, answer(A, 1))
    assert [told["request"] for told in stories(story, NOW + 4, last=1)] == ["boot-7"]


def test_errors_refusals_and_departed_clients_mark_a_trace_as_troubled(story: Story) -> None:
    story.at(NOW, arrived(), forward(A, 1))
    story.at(NOW + 1, None, answer(A, 1, status=500))
    story.at(NOW + 2, arrived())
    story.at(NOW + 3, None, Forget(R))
    story.at(NOW + 4, arrived())
    story.at(NOW + 4.5, None, Refuse(R, Reason.QUEUE_TIMEOUT))
    raised, gone, refused = stories(story, NOW + 5, troubled=True)
    assert stories(story, NOW + 5) == [raised, gone, refused], "each is told once"
    assert (raised["state"], raised["status"], raised["reason"]) == (
        "answered",
        500,
        "handler_error",
    )
    assert raised["error"] == "ValueError: no good"
    assert [one["ended"] for one in raised["tries"]] == ["error"]
    assert (gone["state"], gone["status"], gone["took_ms"]) == ("gone", None, 1000.0)
    assert (refused["state"], refused["status"]) == ("refused", 503)
    assert (refused["reason"], refused["error"]) == ("queue_timeout", "")
    assert refused["took_ms"] == 500.0


def test_a_long_error_text_is_truncated_in_the_log_and_in_the_trace(story: Story) -> None:
    reply = WorkerReply(Outcome.ANSWER, 500, error="x" * 10_000)
    story.monitoring.watch()
    story.at(NOW, arrived(), forward(A, 1))
    (line,) = story.at(NOW, None, Answer(R, A, reply, 1, ()))
    (told,) = stories(story, NOW)
    assert told["error"] == line.fields["error"] == "x" * 500 + "…"
    assert line.text.endswith(f" ms: {told['error']}")


@pytest.mark.parametrize("has_access_log", [False, True])
def test_an_error_of_the_handler_is_reported_with_its_text(has_access_log: bool) -> None:
    monitoring = DatingObserver(str, has_access_log=has_access_log)
    monitoring.watch()
    monitoring.record(NOW, arrived(), [forward(A, 1)])
    (line,) = monitoring.record(NOW + 0.005, None, [answer(A, 1, status=500)])
    assert line.text == ("request 7 answered 500 handler_error by a-1 in 5 ms: ValueError: no good")
    assert (line.level, line.is_logged) == ("warning", has_access_log)
    assert line.fields["event"] == line.fields["reason"] == "handler_error"
    assert line.fields["error"] == "ValueError: no good"


def test_the_log_and_the_trace_credit_a_late_answer_to_the_attempt_that_gave_it() -> None:
    watched = Watched(lanes=1, is_ours=False)  # such a worker cannot be killed at its limit
    watched.tell(ev.Reconfigured(Limits(try_timeout_s=10), ("a",), {}))
    watched.add(WorkerId("a-2", 1), is_ours=False)
    request = watched.ask()
    slow = watched.holders[request]
    watched.wait_until(11)
    second = watched.holders[request]
    watched.tell(ev.ReplyArrived(slow, WorkerReply(Outcome.ANSWER, 200)))
    assert f"by {slow.slot} in 11.00 s, attempt 1 of 2 after" in watched.lines[-1]
    [trace] = watched.monitoring.trace(watched.core, {"request": str(request)}, 11, 11)
    assert [line.partition(" ms  ")[2] for line in format_trace(trace)][2:] == [
        f"attempt 1: {slow.slot} timed out after 10000 ms",
        f"attempt 2: {second.slot} was still running when the request ended, after 1000 ms",
        f"attempt 1: {slow.slot} answered after 11000 ms",
    ]


def test_a_trace_tells_how_a_worker_has_ended_and_where_once_that_is_known(story: Story) -> None:
    exit = Exit("killed by SIGSEGV")
    story.at(NOW, arrived(), forward(A, 1))
    died = AttemptFailed(A, R, 1, AttemptFailure.DIED, 0.1, exit=exit)
    story.at(NOW + 0.1, None, died, forward(B, 2))
    story.at(NOW + 0.2, None, answer(B, 2, FailedAttempt("a-1", AttemptFailure.DIED, 0.1, exit)))
    (told,) = stories(story, NOW + 1)
    assert [one.get("exit") for one in told["tries"]] == ["killed by SIGSEGV", None]
    exit.where = "in parse (jobs.py:4)"
    (told,) = stories(story, NOW + 2)
    *_, first, second = format_trace(told)
    assert first.endswith("after 100 ms: killed by SIGSEGV in parse (jobs.py:4)")
    assert second.endswith("after 100 ms")
