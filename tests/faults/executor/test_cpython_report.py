"""The program that runs CPython's tests fails if it has done less than it should."""

import pytest

from tests.faults.executor.cpython import HANGS, report

KNOWN = "ExecutorTest.test_killed_child"


@pytest.mark.parametrize(
    ("outcomes", "passed_min", "exit_code"),
    [
        ({"a": "passed", "b": "skipped", KNOWN: "exit code 1"}, 1, 0),
        ({"a": "passed", "b": "skipped", KNOWN: "exit code 1"}, 2, 1),
        ({}, 0, 1),
        ({"a": "skipped"}, 0, 1),
        ({"a": "exit code 1"}, 0, 1),
        ({KNOWN: "passed"}, 0, 1),
        ({KNOWN: HANGS}, 0, 1),
    ],
)
def test_the_exit_code_follows_from_the_outcomes_and_the_minimum_of_passes(
    outcomes, passed_min, exit_code
):
    assert report(outcomes, passed_min) == exit_code
