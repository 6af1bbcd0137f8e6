"""Each transition of a remote worker's restart."""

import pytest

from balancer.protocol.vocabulary import WorkerId
from balancer.protocol.wire.supervisor_messages import Answer
from balancer.router.links.loss_causes import LossCause
from balancer.router.restart_turn import TRANSITIONS, Slot, Step, Turn

OLD, NEW = WorkerId("a", 1), WorkerId("a", 2)
PASSED, BROKEN = Answer(tested="100.0"), Answer(tested="100.0", error="SyntaxError")


def slot(worker=None, answer=None, *, cannot_start=False, is_strict=False):
    return Slot(worker, answer, cannot_start, is_strict, stop_grace_s=5, startup_timeout_s=60)


ROWS = [
    (Step.TESTING, slot(OLD, PASSED), 101, Step.FINISHING, ""),
    (Step.TESTING, slot(OLD, BROKEN), 101, Step.FAILED, "SyntaxError"),
    (Step.TESTING, slot(), 101, Step.DROPPED, ""),
    (Step.TESTING, slot(is_strict=True), 101, Step.STARTING, ""),
    (Step.FINISHING, slot(), 101, Step.STARTING, ""),
    (Step.FINISHING, slot(NEW), 101, Step.STARTING, ""),
    (Step.STARTING, slot(NEW, PASSED), 101, Step.FINISHING, ""),
    (Step.STARTING, slot(NEW, Answer()), 101, Step.DONE, ""),
    (Step.STARTING, slot(cannot_start=True), 101, Step.FAILED, LossCause.CANNOT_START),
    (Step.STARTING, slot(), 166, Step.FAILED, "not ready within startup_timeout (60 s)"),
]


def turn_in(step):
    return Turn(OLD, "a restart was requested", 100.0, step=step, step_began_at=100.0)


@pytest.mark.parametrize(("step", "seen", "now", "expected", "trouble"), ROWS)
def test_a_sign_ends_a_step(step, seen, now, expected, trouble):
    turn = turn_in(step)
    assert turn.advance(seen, now)
    assert (turn.step, turn.trouble) == (expected, trouble)


def test_each_transition_has_a_row():
    every = [(step, after) for step, signs in TRANSITIONS.items() for after in signs.values()]
    assert sorted(every, key=str) == sorted([(row[0], row[3]) for row in ROWS], key=str)


@pytest.mark.parametrize(
    ("step", "seen", "now"),
    [
        (Step.TESTING, slot(OLD, Answer(tested="an earlier test")), 10_000),
        (Step.TESTING, slot(NEW, Answer()), 101),
        (Step.FINISHING, slot(OLD, PASSED), 10_000),
        (Step.STARTING, slot(NEW), 164),
    ],
)
def test_a_step_lasts_without_its_sign(step, seen, now):
    turn = turn_in(step)
    assert not turn.advance(seen, now)
    assert turn.step is step


def test_a_long_job_takes_no_time_from_the_start():
    turn = turn_in(Step.FINISHING)
    assert turn.advance(slot(), 5000)
    assert not turn.advance(slot(), 5064)


def test_a_process_whose_order_was_lost_is_not_taken_for_its_successor():
    turn = turn_in(Step.STARTING)
    assert turn.advance(slot(NEW, PASSED), 101)
    assert not turn.advance(slot(NEW, PASSED), 102)
