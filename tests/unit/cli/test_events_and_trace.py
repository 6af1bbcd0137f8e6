"""Events and stories as lines for people, harmless whatever is in them."""

import re
from typing import Any

import pytest

from balancer.cli.events_and_trace import format_event, format_trace
from balancer.protocol.vocabulary import AttemptFailure

EVIL = "\x1b[2J\nfake"


def test_an_event_is_a_line_and_nothing_in_it_moves_the_cursor() -> None:
    record = {"time": "2030-01-02T03:04:05+00:00", "source": EVIL, "text": "all \x1b[2J well"}
    line = format_event(record)
    assert "\x1b" not in line
    assert "\n" not in line
    assert line.endswith("all \\u001b[2J well")


def test_the_lines_of_a_stack_are_indented() -> None:
    record = {"time": "2030-01-02T03:04:05+00:00", "source": "a-1", "text": "one\n  two\x1b"}
    first, second = format_event(record).splitlines()
    assert first.endswith("a-1         one")
    assert second == "      two\\u001b"


def test_an_event_without_a_text_still_gets_a_line() -> None:
    record = {"time": "2030-01-02T03:04:05+00:00", "source": "a-1", "text": ""}
    assert format_event(record).split(maxsplit=1)[1].strip() == "a-1"


def test_the_time_of_day_is_told_to_the_millisecond() -> None:
    record = {"time": "2030-01-02T03:04:05.678+00:00", "source": "a-1", "text": "well"}
    assert re.fullmatch(r"\d\d:\d\d:05\.678 a-1         well", format_event(record))


def told(**fields: Any) -> list[str]:
    """The lines about a request that is answered at once, unless other fields say otherwise,
    without the time of day."""
    story = {
        "request": "7f-1",
        "arrived_at": "2030-01-02T03:04:05+00:00",
        "state": "answered",
        "status": 200,
        "reason": "",
        "error": "",
        "queued_ms": None,
        "took_ms": 320.0,
        "tries": [],
    }
    first, *rest = format_trace(story | fields)
    return [first.partition(" ")[2], *rest]


@pytest.mark.parametrize(
    ("fields", "line"),
    [
        ({}, "request 7f-1  answered 200 after 320 ms"),
        (
            {"status": 503, "reason": "exhausted"},
            "request 7f-1  answered 503 exhausted after 320 ms",
        ),
        ({"state": "open", "status": None}, "request 7f-1  open for 320 ms"),
        (
            {"state": "gone", "status": None},
            "request 7f-1  dropped after 320 ms: its client is gone",
        ),
    ],
)
def test_a_request_without_attempts_is_one_line(fields: dict[str, Any], line: str) -> None:
    assert told(**fields) == [line]


@pytest.mark.parametrize(
    ("ended", "words"),
    [
        ("answer", "answered"),
        ("error", "raised an error"),
        ("running", "was still running when the request ended,"),
        (AttemptFailure.EMPTY, "returned nothing"),
        (AttemptFailure.TIMEOUT, "timed out"),
        (AttemptFailure.DIED, "died"),
        (AttemptFailure.GARBLED, "sent an invalid reply"),
        (AttemptFailure.UNDELIVERED, "was not reached"),
    ],
)
def test_an_attempt_is_shown_with_its_start_and_its_outcome(ended: str, words: str) -> None:
    one = {"worker": "a-1", "attempt": 1, "after_ms": 0.2, "took_ms": 312.0, "ended": ended}
    assert told(queued_ms=0.2, tries=[one])[1:] == [
        "         0.0 ms  queued for 0.2 ms",
        f"         0.2 ms  attempt 1: a-1 {words} after 312 ms",
    ]


def test_a_trace_shows_each_attempt_and_escapes_control_characters() -> None:
    tried = {"worker": EVIL, "attempt": 1, "after_ms": 0.2, "took_ms": 312.0, "ended": "died"}
    story = {
        "request": EVIL,
        "arrived_at": "2030-01-02T03:04:05+00:00",
        "state": "answered",
        "status": 500,
        "reason": "handler_error",
        "error": f"ValueError: {EVIL}",
        "queued_ms": 0.2,
        "took_ms": 320.0,
        "tries": [tried, {**tried, "worker": "b-1", "attempt": 2, "ended": "error"}],
    }
    lines = list(format_trace(story))
    assert "\x1b" not in "".join(lines)
    assert len(lines) == 4
    assert "answered 500 handler_error after 320 ms: ValueError: " in lines[0]
    assert lines[1].endswith("queued for 0.2 ms")
    assert lines[2].endswith("died after 312 ms")
    assert lines[3].endswith("attempt 2: b-1 raised an error after 312 ms")
    sticky = list(format_trace({**story, "sticky": "moved"}))
    assert sticky[2].strip().startswith("answered by another worker, because the worker of its")
    assert [*sticky[:2], *sticky[3:]] == lines


USUAL = {"pool": "a", "weight": None, "policy": "recent", "overflow": None}


@pytest.mark.parametrize(
    ("route", "pools", "line"),
    [
        (None, [USUAL], None),
        ("thumb", [USUAL], "route 'thumb', served by a"),
        ("img/x", [USUAL | {"weight": 3}], "route 'img/x', served by a (weight 3)"),
        (
            None,
            [USUAL | {"policy": "fastest", "overflow": "b"}, USUAL | {"pool": "b"}],
            "no route, served by a (policy fastest, overflow b), b",
        ),
    ],
)
def test_a_trace_says_which_pools_serve_the_request(
    route: str | None, pools: list[dict[str, Any]], line: str | None
) -> None:
    lines = [one.strip() for one in told(route=route, pools=pools)]
    assert [one for one in lines if "served by" in one] == ([line] if line else [])
