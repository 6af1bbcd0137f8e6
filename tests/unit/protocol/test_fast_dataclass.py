"""Records compare, hash and print by value."""

from balancer.protocol.vocabulary import Outcome, RequestId, WorkerId, WorkerReply
from balancer.router.core.actions import Action, Answer, Readmitted, Released
from balancer.router.core.timer_events import DrainTimedOut

A = WorkerId("a", 1)


def test_records_are_equal_if_their_types_and_compared_fields_are() -> None:
    answer = Answer(RequestId(1), A, WorkerReply(Outcome.ANSWER), 1, (), arrived_at=1.0)
    later = Answer(RequestId(1), A, WorkerReply(Outcome.ANSWER), 1, (), arrived_at=2.0)
    assert answer == later, "whoever watches alone needs the dates"
    assert hash(answer) == hash(later)
    assert answer != Answer(RequestId(2), A, WorkerReply(Outcome.ANSWER), 1, ())
    different: list[Action] = [Released(A), Readmitted(A)]
    assert different[0] != different[1], "they say it of different things"
    assert {DrainTimedOut(), DrainTimedOut()} == {DrainTimedOut()}
    assert repr(Released(A)) == f"Released(worker={A!r})"
