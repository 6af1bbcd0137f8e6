"""The request in a message is decoded for the handler, unless it is invalid or has expired."""

import datetime
import time

import pytest

from balancer.protocol.values.payloads import pack_value
from balancer.protocol.wire import worker_messages
from balancer.protocol.wire.task import Task
from balancer.protocol.wire.worker_reply import decode_worker_reply
from balancer.worker.calls.decoding import TaskRefused, request_of
from balancer.worker.handler import Handler
from tests.support.waiting import NEVER_S

HANDLER = Handler(repr, None)


@pytest.mark.parametrize("value", [{1: ["a", b"b"]}, datetime.date(2020, 1, 2)])
def test_plain_and_typed_values_are_decoded(value):
    before = time.monotonic()
    task = Task(pack_value(value), expires_at=before + NEVER_S, is_for_python=True)
    request, begins_at = request_of(task, HANDLER)
    assert request == value
    assert before <= begins_at <= time.monotonic()


def test_an_invalid_payload_gets_a_400():
    with pytest.raises(TaskRefused) as caught:
        request_of(Task(b"\xc1"), HANDLER)
    assert decode_worker_reply(caught.value.reply, 1000, False).status == 400


def test_an_expired_request_is_refused():
    with pytest.raises(TaskRefused) as caught:
        request_of(Task(pack_value("x"), expires_at=time.monotonic()), HANDLER)
    assert caught.value.reply == worker_messages.EXPIRED_REPLY
