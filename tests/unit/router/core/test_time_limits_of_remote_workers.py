"""A remote handler is told as much time as a local one, and its supervisor more."""

import pytest

from balancer.protocol.wire import worker_messages as wire
from balancer.protocol.wire.task import Task
from balancer.router.core.events import SlotAdded, WorkerConnected
from tests.support.core.story import POOL, START, Story, ready, request, worker_id


@pytest.mark.parametrize(
    ("has_default_limit", "has_supervisor", "timeout_s", "handler_s", "supervisor_s"),
    [
        (False, True, None, 10, 10),
        (False, True, 3.0, 3, 10),
        (False, False, 3.0, 3, 3),
        (True, False, None, 10, 10),
        # The supervisor must allow for calls to the cluster, which suspend a default limit.
        (True, True, None, 10, 30),
    ],
)
def test_the_handlers_time_ends_when_its_attempt_fails(
    has_default_limit, has_supervisor, timeout_s, handler_s, supervisor_s
):
    story = Story(has_default_limit=has_default_limit)
    connected = WorkerConnected(worker_id("a"), has_supervisor=has_supervisor)
    story.at(START, SlotAdded("a", POOL, is_ours=False), connected, ready("a"))
    story.at(START, request(1, timeout_s=timeout_s))
    [sent] = story.actions
    for frames in (
        wire.encode_task(Task(b"1", "id", 1, sent.remaining_s, move_on_s=sent.move_on_s)),
        wire.encode_next("id", sent.remaining_s, None, sent.move_on_s),
    ):
        assert wire.decode_task(frames).remaining_s == handler_s
        assert wire.time_limit_s(frames) == supervisor_s


def test_a_request_of_a_batch_keeps_its_earlier_deadline():
    frames = wire.encode_batch([Task(b"1", "a", 1, left_s, move_on_s=10) for left_s in (12, 3)])
    assert [task.remaining_s for task in wire.decode_batch(frames)] == [10, 3]
    assert wire.time_limit_s(frames) == 12
