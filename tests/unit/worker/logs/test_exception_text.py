"""What clients and the log get of an exception of user code."""

import pytest

from balancer.worker.handler import load
from balancer.worker.logs.exception_text import (
    ERROR_CHARS_MAX,
    TRACEBACK_CHARS_MAX,
    describe,
    format_traceback,
)
from tests.support.handlers import worker_jobs as jobs
from tests.unit.worker.request_info import about


def test_an_error_is_its_type_and_its_message() -> None:
    assert describe(ValueError("no good")) == "ValueError: no good"
    assert describe(ValueError()) == "ValueError"
    assert describe(jobs.Awkward()) == "Awkward: (the exception has no readable message)"
    assert describe(ValueError("\ud800")) == "ValueError: ?"
    name_chars = len("ValueError: ")
    longest = "x" * (ERROR_CHARS_MAX - name_chars)
    assert describe(ValueError(longest)) == f"ValueError: {longest}"
    assert len(describe(ValueError(longest + "x"))) == ERROR_CHARS_MAX


def raised(request):
    with pytest.raises(ValueError, match=r"no good|\U0001F600") as info:
        load("tests.support.handlers.worker_jobs:fail").handle(request, about)
    return info.value


def test_a_traceback_begins_where_user_code_does() -> None:
    text = format_traceback(raised("x"))
    assert text.startswith("Traceback (most recent call last):\n")
    assert text.endswith("ValueError: no good")


def test_a_long_traceback_keeps_both_ends() -> None:
    text = format_traceback(raised("long"))
    assert text.startswith("Traceback (most recent call last):\n")
    assert TRACEBACK_CHARS_MAX < len(text) < TRACEBACK_CHARS_MAX + 10


def test_an_error_whose_attributes_raise_still_has_a_traceback() -> None:
    with pytest.raises(jobs.Passing) as info:
        load("tests.support.handlers.worker_jobs:fail").handle("passing", about)
    text = format_traceback(info.value)
    assert text.startswith("Traceback (most recent call last):\n  File ")
    assert 'raise Passing("no such user")\n' in text
    assert "Passing: no such user" in text  # Python adds its module, and a note


def test_further_lines_of_a_message_and_notes_are_indented() -> None:
    error = KeyError("outer")
    error.__cause__ = ValueError("one\nworker a stops\n\nTraceback (most recent call last):")
    error.add_note("two\n\nworker b stops")
    assert [line for line in format_traceback(error).split("\n") if line[:1].strip()] == [
        "ValueError: one",
        "The above exception was the direct cause of the following exception:",
        "KeyError: 'outer'",
    ]
