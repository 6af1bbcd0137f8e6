"""What the balancer is told when a handler raises ``Decline``, ``BadRequest`` or ``Retry``."""

from math import nan

import msgpack
import pytest

from balancer.errors.handler import RETRY_AFTER_MAX_S, BadRequest, Decline, Retry
from balancer.protocol.vocabulary import Outcome, RetryLater
from balancer.protocol.wire.worker_messages import decode_task
from balancer.protocol.wire.worker_reply import decode_worker_reply
from balancer.worker.calls.replies import reply_to_error


def reply_to(error):
    return decode_worker_reply(reply_to_error(decode_task([msgpack.packb(1)]), error), 1000, False)


def test_decline_passes_the_request_on():
    assert reply_to(Decline()).outcome is Outcome.EMPTY


def test_bad_request_answers_with_400_and_its_text():
    reply = reply_to(BadRequest("size is missing"))
    assert (reply.outcome, reply.status, reply.error) == (Outcome.ANSWER, 400, "size is missing")


def test_retry_asks_for_a_later_attempt():
    reply = reply_to(Retry("locked", after=2.5))
    assert isinstance(reply, RetryLater)
    assert (reply.error, reply.delay_s) == ("Retry: locked", 2.5)


@pytest.mark.parametrize("after", [-1, RETRY_AFTER_MAX_S + 1, nan])
def test_retry_refuses_a_delay_outside_its_range(after):
    with pytest.raises(ValueError, match="'after' must be a number of seconds"):
        Retry(after=after)
