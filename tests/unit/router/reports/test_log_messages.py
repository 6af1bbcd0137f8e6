"""The lines that the balancer logs about requests and workers."""

import json

import pytest

from balancer.launcher.console import shortened
from balancer.protocol.vocabulary import (
    AttemptFailure,
    ClientId,
    FailedAttempt,
    Outcome,
    Reason,
    RequestId,
    WorkerId,
    WorkerReply,
)
from balancer.router.core import events as ev
from balancer.router.core.actions import (
    Action,
    Answer,
    AttemptFailed,
    Ejected,
    Forget,
    Readmitted,
    Refuse,
)
from balancer.router.reports.log_messages import LINES_BURST, LogMessage, answered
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
)


def test_a_successful_request_is_not_logged(story: Story) -> None:
    assert story.lines(NOW, arrived(), forward(A, 1)) == []
    assert story.lines(NOW + 0.1, None, answer(A, 1)) == []


def test_a_death_and_a_failover_are_one_line_and_the_answer_another(story: Story) -> None:
    story.at(NOW, arrived(), forward(A, 1))
    death = story.at(
        NOW + 0.312, None, AttemptFailed(A, R, 1, AttemptFailure.DIED, 0.312), forward(B, 2)
    )
    assert [line.text for line in death] == [
        "request boot-7 lost a-1, which died after 312 ms; forwarded to b-1 (attempt 2)"
    ]
    assert death[0].fields == {
        "event": "try_failed",
        "request": "boot-7",
        "worker": "a-1",
        "why": "died",
        "ms": 312.0,
    }
    end = story.at(
        NOW + 1.412, None, answer(B, 2, FailedAttempt("a-1", AttemptFailure.DIED, 0.312))
    )
    assert [line.text for line in end] == [
        "request boot-7 answered 200 by b-1 in 1.41 s, attempt 2 after a-1 died"
    ]
    assert end[0].fields == {
        "event": "failed_over",
        "request": "boot-7",
        "worker": "b-1",
        "status": 200,
        "attempts": 2,
        "reason": "",
        "ms": 1412.0,
        "tried": [{"worker": "a-1", "why": "died", "ms": 312.0}],
    }


@pytest.mark.parametrize(
    ("why", "text"),
    [
        (
            AttemptFailure.DIED,
            "request boot-7 lost a-1, which died after 5 ms; waiting for a worker",
        ),
        (
            AttemptFailure.TIMEOUT,
            "request boot-7 got no reply from a-1 within 5 ms; waiting for a worker",
        ),
        (
            AttemptFailure.GARBLED,
            "request boot-7 got an invalid reply from a-1 after 5 ms; waiting for a worker",
        ),
        (
            AttemptFailure.UNDELIVERED,
            "request boot-7 did not reach a-1 after 5 ms; waiting for a worker",
        ),
    ],
)
def test_a_failed_try_says_how_it_failed(story: Story, why: AttemptFailure, text: str) -> None:
    story.at(NOW, arrived(), forward(A, 1))
    assert story.lines(NOW, None, AttemptFailed(A, R, 1, why, 0.005)) == [f"warning: {text}"]


@pytest.mark.parametrize("end", [Refuse(R, Reason.EXHAUSTED, 1), answer(B, 1)])
def test_a_failed_attempt_that_ends_its_request_is_logged_without_a_next_step(
    story: Story, end: Action
) -> None:
    story.at(NOW, arrived(), forward(A, 1))
    line, *_ = story.lines(NOW, None, AttemptFailed(A, R, 1, AttemptFailure.DIED, 0.005), end)
    assert line == "warning: request boot-7 lost a-1, which died after 5 ms"


def test_two_timeouts_in_one_step_are_each_logged_with_their_own_next_step(story: Story) -> None:
    """After a long pause two tries of a request may time out at once."""
    story.at(NOW, arrived(), forward(A, 1))
    first, second = (
        AttemptFailed(w, R, n, AttemptFailure.TIMEOUT, 1.0) for n, w in ((1, A), (2, B))
    )
    told = story.lines(NOW + 9, None, first, forward(B, 2), second)
    assert [line.rpartition("; ")[2] for line in told] == [
        "forwarded to b-1 (attempt 2)",
        "waiting for a worker",
    ]


def test_an_empty_reply_is_not_logged(story: Story) -> None:
    story.at(NOW, arrived(), forward(A, 1))
    assert (
        story.lines(NOW, None, AttemptFailed(A, R, 1, AttemptFailure.EMPTY, 0.001), forward(B, 2))
        == []
    )
    nothing, death = (
        FailedAttempt("a-1", AttemptFailure.EMPTY, 0.001),
        FailedAttempt("c-1", AttemptFailure.DIED, 0.002),
    )
    assert story.lines(NOW, None, answer(B, 2, nothing)) == []
    assert len(story.lines(NOW, None, answer(B, 3, nothing, death))) == 1
    story.monitoring.watch()
    (line,) = story.at(NOW, None, answer(B, 2, nothing))
    assert not line.is_logged


@pytest.mark.parametrize(
    "news", [forward(B, 1, OTHER), Refuse(OTHER, Reason.NO_WORKERS), Ejected(A, 5.0)]
)
def test_actions_for_other_requests_are_not_logged_as_the_next_step(
    story: Story, news: Action
) -> None:
    story.at(NOW, arrived(), forward(A, 1))
    story.at(NOW, arrived(OTHER))
    failed = AttemptFailed(A, R, 1, AttemptFailure.TIMEOUT, 1.0)
    line, *_ = story.lines(NOW + 1, None, failed, news)
    assert line.endswith("waiting for a worker")


@pytest.mark.parametrize("why", AttemptFailure)
def test_an_answer_tells_how_each_kind_of_earlier_attempt_has_ended(why) -> None:
    words = {
        "died": "died",
        "timeout": "timed out",
        "garbled": "sent an invalid reply",
        "undelivered": "was not reached",
        "retry": "asked for a later attempt",
        "empty": "sent an empty reply",
        "hedged": "was slow",
    }
    action = answer(B, 2, FailedAttempt("a-1", why, 0.3))
    message = answered("boot-7", action, 1.0, is_logged=True)
    assert message.text.endswith(f", attempt 2 after a-1 {words[why]}")


def test_a_refusal_tells_who_was_tried(story: Story) -> None:
    story.at(NOW, arrived(), forward(A, 1))
    tried = (
        FailedAttempt("a-1", AttemptFailure.EMPTY, 0.001),
        FailedAttempt("b-1", AttemptFailure.DIED, 0.2),
    )
    (line,) = story.at(NOW + 0.25, None, Refuse(R, Reason.EXHAUSTED, 2, tried))
    text = (
        "request boot-7 answered 503 exhausted in 250 ms, after a-1 sent an empty reply, b-1 died"
    )
    assert (line.level, line.text) == ("warning", text)
    assert line.fields == {
        "event": "refused",
        "request": "boot-7",
        "status": 503,
        "reason": "exhausted",
        "attempts": 2,
        "ms": 250.0,
        "tried": [
            {"worker": "a-1", "why": "empty", "ms": 1.0},
            {"worker": "b-1", "why": "died", "ms": 200.0},
        ],
    }


@pytest.mark.parametrize("reason", [Reason.MALFORMED, Reason.TOO_LARGE, Reason.QUEUE_FULL])
def test_a_refusal_that_a_client_can_cause_at_any_rate_is_counted_but_not_logged(
    story: Story, reason: Reason
) -> None:
    assert story.lines(NOW, arrived(), Refuse(R, reason)) == []
    assert story.totals()["by_reason"] == {reason.value: 1}


@pytest.mark.parametrize("reason", [Reason.MALFORMED, Reason.QUEUE_FULL])
def test_watchers_get_the_events_that_are_not_logged(story: Story, reason: Reason) -> None:
    story.monitoring.watch()
    (line,) = story.at(NOW, arrived(), Refuse(R, reason))
    assert (line.is_logged, line.fields["event"], line.fields["reason"]) == (
        False,
        "refused",
        reason.value,
    )
    story.at(NOW, arrived(), forward(A, 1))
    (line,) = story.at(
        NOW, None, AttemptFailed(A, R, 1, AttemptFailure.EMPTY, 0.001), forward(B, 2)
    )
    assert (line.is_logged, line.level, line.fields["why"]) == (False, "info", "empty")
    text = "request boot-7 got an empty reply from a-1 after 1 ms; forwarded to b-1 (attempt 2)"
    assert line.text == text


def test_many_events_for_watchers_do_not_use_up_the_limit_of_the_log(story: Story) -> None:
    story.monitoring.watch()
    for number in range(2 * LINES_BURST):
        story.at(NOW, arrived(RequestId(number)), Refuse(RequestId(number), Reason.QUEUE_FULL))
    (line,) = story.at(NOW, arrived(), Refuse(R, Reason.NO_WORKERS))
    assert line.is_logged


def test_an_ejection_and_its_end_are_a_line_each(story: Story) -> None:
    told = story.at(NOW, None, Ejected(A, 5.0), Readmitted(A))
    assert [(line.fields["event"], line.fields["worker"]) for line in told] == [
        ("ejected", "a-1"),
        ("readmitted", "a-1"),
    ]
    assert [f"{line.level}: {line.text}" for line in told] == [
        "warning: worker a-1 is out of rotation for 5 s: it failed several requests in a row",
        "info: worker a-1 is back in rotation after its ejection",
    ]
    assert story.totals()["ejections"] == 1


def test_with_an_access_log_each_request_that_is_over_has_one_line() -> None:
    """Whatever their number: only lines about trouble are left out where there are too many."""
    monitoring = DatingObserver(str, has_access_log=True)
    lines: list[LogMessage] = []
    for number in range(3 * LINES_BURST):
        request = RequestId(number)
        monitoring.record(NOW, arrived(request), [forward(A, 1, request)])
        good = Answer(request, A, WorkerReply(Outcome.ANSWER), 1, ())
        lines += monitoring.record(NOW + 0.005, None, [good])
    lines += monitoring.record(NOW, arrived(), [Refuse(R, Reason.QUEUE_FULL)])
    monitoring.record(NOW, arrived(OTHER), [])
    lines += monitoring.record(NOW + 1.5, ev.ClientGone(ClientId(b"client")), [Forget(OTHER)])
    assert len(lines) == 3 * LINES_BURST + 2
    assert lines[0].text == "request 0 answered 200 by a-1 in 5 ms"
    assert lines[0].level == "info"
    assert "event" not in lines[0].fields
    assert lines[-2].text == "request 7 answered 503 queue_full in 0 ms"
    assert lines[-1].text == "request 8 dropped after 1.50 s: its client disconnected"
    assert all(line.is_logged for line in lines)


def test_every_reason_that_is_written_has_a_line(story: Story) -> None:
    quiet = {Reason.MALFORMED, Reason.TOO_LARGE, Reason.CLIENT_LIMIT, Reason.QUEUE_FULL}
    for reason in set(Reason) - quiet:
        (line,) = story.lines(NOW, arrived(), Refuse(R, reason))
        assert reason.value in line


def test_control_characters_in_a_worker_name_are_escaped_in_log_lines(story: Story) -> None:
    """The console escapes them; machines get them as JSON."""
    evil = WorkerId("a\x1b[2J\n-1", 1)
    story.at(NOW, arrived(), forward(evil, 1))
    (line,) = story.at(NOW, None, AttemptFailed(evil, R, 1, AttemptFailure.DIED, 0.1))
    assert "\x1b" not in shortened(line.text)
    assert json.loads(json.dumps(line.fields)) == line.fields
