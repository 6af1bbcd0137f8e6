"""The fixed header of a task, and the duration that a header can ask for."""

import struct

import msgpack
import pytest

from balancer.core.vocabulary import Outcome, WorkerReply
from balancer.wire import worker_messages
from balancer.wire.encoding import WireError
from balancer.wire.task import Task
from balancer.wire.worker_reply import decode_took_s
from tests.unit.wire.samples import PAYLOAD, classified


def test_a_task_for_our_worker_has_the_fixed_header() -> None:
    header, payload = worker_messages.encode_task(Task(PAYLOAD, "r-7", 2, 1.5, 1001.25))
    assert header == b"\xc1\x00" + struct.pack("<Idd", 2, 1.5, 1001.25) + b"r-7"
    assert payload == PAYLOAD


FIXED_HEADER = worker_messages.encode_task(Task(PAYLOAD, "", 2, 1.5, 1001.25))[0]


def test_a_fixed_header_may_have_an_empty_id_or_one_that_is_not_utf_8() -> None:
    for id in ("", "r-7", "\ufffd "):
        header = FIXED_HEADER + id.encode().replace("\ufffd".encode(), b"\xff")
        assert worker_messages.decode_task([header, PAYLOAD]) == Task(PAYLOAD, id, 2, 1.5, 1001.25)


def test_a_truncated_fixed_header_is_a_wire_error() -> None:
    for end in range(1, len(FIXED_HEADER)):
        with pytest.raises(WireError, match=f"too short: it has only {end} bytes"):
            worker_messages.decode_task([FIXED_HEADER[:end], PAYLOAD])


def test_a_fixed_header_can_ask_the_worker_for_the_duration() -> None:
    frames = worker_messages.encode_task(Task(PAYLOAD, "r-7", 2, 1.5, 1001.25, wants_time=True))
    assert worker_messages.decode_task(frames) == Task(
        PAYLOAD, "r-7", 2, 1.5, 1001.25, wants_time=True
    )


def test_a_msgpack_header_can_ask_the_worker_for_the_duration() -> None:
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
