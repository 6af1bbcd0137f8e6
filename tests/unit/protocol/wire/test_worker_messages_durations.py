"""The handler's duration, which the header of a request can ask for."""

import msgpack
import pytest

from balancer.protocol.vocabulary import Outcome, WorkerReply
from balancer.protocol.wire import worker_messages
from balancer.protocol.wire.task import Task
from balancer.protocol.wire.worker_reply import decode_took_s
from tests.support.wire_samples import PAYLOAD, classified


def test_a_header_can_ask_the_worker_for_the_duration() -> None:
    frames = worker_messages.encode_task(Task(PAYLOAD, "r-7", 2, 1.5, wants_time=True))
    assert msgpack.unpackb(frames[0])["tell"] is True
    assert worker_messages.decode_task(frames) == Task(PAYLOAD, "r-7", 2, 1.5, wants_time=True)


@pytest.mark.parametrize("is_trusted", [False, True])
def test_an_answer_with_a_duration_decodes_to_its_value_and_duration(is_trusted: bool) -> None:
    value = worker_messages.encode_value("a")
    frames = worker_messages.encode_timed(value, 0.0021)
    assert classified(*frames, is_trusted=is_trusted) == WorkerReply(Outcome.ANSWER, value=value[0])
    assert decode_took_s(frames) == 0.0021
    assert decode_took_s(worker_messages.encode_timed(value, 0.0)) == 1e-6


@pytest.mark.parametrize(
    "reply", [worker_messages.EMPTY_REPLY, worker_messages.encode_error(500, "no")]
)
def test_an_empty_reply_or_an_error_gets_no_duration(reply: list[bytes]) -> None:
    assert worker_messages.encode_timed(reply, 0.5) == reply
