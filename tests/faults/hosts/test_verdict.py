"""The verdict on a row notices each broken promise."""

import pytest

from tests.faults.hosts.verdict import judge

ANSWERED = {"number": 0, "once": False, "worker": "a", "reason": "", "may_have_run": False}
UNCERTAIN = {"once": True, "worker": False, "reason": "died", "may_have_run": True}


@pytest.mark.parametrize(
    ("changes", "runs", "cut_off", "passes"),
    [
        ({}, 1, 0, True),
        ({}, 0, 1, False),
        ({}, 2, 1, True),
        ({}, 3, 1, False),
        ({"once": True}, 2, 1, False),
        (UNCERTAIN, 1, 1, True),
        (UNCERTAIN, 1, 0, False),
        (UNCERTAIN | {"once": False}, 1, 1, False),
        (UNCERTAIN | {"may_have_run": False}, 1, 1, False),
        (UNCERTAIN | {"reason": "deadline"}, 1, 1, False),
    ],
)
def test_a_worker_that_was_cut_off_excuses_one_request(changes, runs, cut_off, passes):
    assert (not judge([ANSWERED | changes], {0: runs}).problems(cut_off)) == passes
