"""A run may unwind at its end only if its request is over or cannot run again, and if no other run
has answered it."""

import pytest

from balancer.core.actions import Kill
from balancer.core.default_limits import Limits
from balancer.core.dispatcher import Dispatcher
from balancer.core.events import (
    ClientGone,
    ReplyArrived,
    RequestArrived,
    RequestCancelled,
    SlotAdded,
    WorkerConnected,
    WorkerReady,
)
from balancer.core.vocabulary import ClientId, Outcome, RequestId, WorkerId, WorkerReply


def core_with_request(
    once=False, strikes=3, overtime=True, timeout_s=None, is_remote=False, **ready
):
    core = Dispatcher(Limits(strikes=strikes, overtime=overtime), ["pool"])
    for slot in "ab":
        worker = WorkerId(slot, 1)
        for event in (SlotAdded(slot, "pool"), WorkerConnected(worker, has_supervisor=is_remote)):
            core.step(event, 0.0)
        core.step(WorkerReady(worker, **ready), 0.0)
    core.step(RequestArrived(RequestId(1), ClientId(b"c"), once=once, timeout_s=timeout_s), 0.0)
    return core


def kills_until(core, until_s):
    actions = []
    while (due_at := core.next_deadline()) is not None and due_at <= until_s:
        actions += core.expire(due_at)
    return [action.may_unwind for action in actions if isinstance(action, Kill)]


@pytest.mark.parametrize(
    ("options", "may_unwind"),
    [
        ({}, [False, False]),
        ({"once": True}, [True]),
        ({"strikes": 2}, [False, True]),
        ({"task_retries": {"": 1}}, [False, True]),
        ({"task_retries": {"other": 0}}, [False, False]),
    ],
)
def test_at_the_limit_of_a_task_only_the_last_run_unwinds(options, may_unwind):
    assert kills_until(core_with_request(task_timeouts_s={"": 1.0}, **options), 2.5) == may_unwind


def test_without_overtime_a_run_does_not_unwind_beside_the_next_one():
    assert kills_until(core_with_request(overtime=False), 13.0) == [False]


def test_runs_unwind_after_their_deadline_and_after_a_cancel():
    assert kills_until(core_with_request(), 40.0) == [True, True]
    actions = core_with_request().step(RequestCancelled(RequestId(1)), 1.0)
    assert [action.may_unwind for action in actions if isinstance(action, Kill)] == [True]


def reply_of(slot, outcome=Outcome.ANSWER, status=200):
    return ReplyArrived(WorkerId(slot, 1), WorkerReply(outcome, status, b"\x01"))


@pytest.mark.parametrize("overtime", [True, False])
@pytest.mark.parametrize("has_client_left", [False, True])
@pytest.mark.parametrize(
    "reply",
    [reply_of("a"), reply_of("b"), reply_of("b", status=500), reply_of("b", Outcome.DONE)],
    ids=["late answer", "second run", "error", "no return value"],
)
def test_a_run_does_not_unwind_once_another_has_answered(reply, has_client_left, overtime):
    core = core_with_request(overtime=overtime)
    assert kills_until(core, 11.0) == []
    if has_client_left:
        core.step(ClientGone(ClientId(b"c")), 11.0)
    core.step(reply, 11.0)
    assert kills_until(core, 60.0) == [False]


def test_a_run_unwinds_if_the_other_has_only_declined():
    core = core_with_request()
    kills_until(core, 11.0)
    core.step(reply_of("b", Outcome.EMPTY), 11.0)
    assert kills_until(core, 60.0) == [True]


def test_an_answer_does_not_concern_the_next_request_of_an_earlier_worker():
    core = core_with_request()
    core.step(reply_of("a", Outcome.EMPTY), 1.0)
    core.step(RequestArrived(RequestId(2), ClientId(b"c"), once=True), 1.0)
    core.step(reply_of("b"), 2.0)
    assert kills_until(core, 60.0) == [True]


@pytest.mark.parametrize("overtime", [True, False])
@pytest.mark.parametrize("winner", "ab")
def test_a_superseded_remote_run_is_killed_before_its_supervisor_unwinds_it(winner, overtime):
    core = core_with_request(overtime=overtime, timeout_s=10.5, is_remote=True)
    kills_until(core, 10.2)
    core.step(reply_of(winner), 10.2)
    assert kills_until(core, 10.4) == []
    assert kills_until(core, 10.5) == [False]
