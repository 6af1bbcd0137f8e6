"""A run may unwind at its end only if its request is over or cannot run again."""

import pytest

from balancer.core.default_limits import Limits
from balancer.core.dispatcher import Dispatcher
from balancer.core.events import (
    ClientId,
    Kill,
    RequestArrived,
    RequestCancelled,
    RequestId,
    SlotAdded,
    WorkerConnected,
    WorkerId,
    WorkerReady,
)


def core_with_request(once=False, strikes=3, overtime=True, **ready):
    core = Dispatcher(Limits(strikes=strikes, overtime=overtime), ["pool"])
    for slot in "ab":
        worker = WorkerId(slot, 1)
        for event in (SlotAdded(slot, "pool"), WorkerConnected(worker)):
            core.step(event, 0.0)
        core.step(WorkerReady(worker, **ready), 0.0)
    core.step(RequestArrived(RequestId(1), ClientId(b"c"), once=once), 0.0)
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
