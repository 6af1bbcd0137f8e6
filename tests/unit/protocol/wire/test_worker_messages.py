"""The message with which a worker gets a request."""

import struct
from contextlib import suppress
from typing import Any

import msgpack
import pytest
from hypothesis import given
from hypothesis import strategies as st

from balancer.protocol.vocabulary import Outcome, Reason, RequestId, WorkerReply
from balancer.protocol.wire import client_request, encoding, size_limits, worker_messages
from balancer.protocol.wire.encoding import WireError
from balancer.protocol.wire.reply import decode_reply
from balancer.protocol.wire.task import Task
from balancer.protocol.wire.worker_reply import decode_worker_reply
from balancer.router.clients import reply_encoding
from balancer.router.core.actions import Refuse
from tests.support.values.frame_strategies import damaged
from tests.support.wire_samples import PAYLOAD, TRIED, pack


@pytest.mark.parametrize("routes", [7, ["crop"], ["crop", 7], ["crop", None, None]])
def test_invalid_routes_of_a_batch_are_a_wire_error(routes: object) -> None:
    header = msgpack.packb({"batch": [["r-7", 1, 1000, None]] * 2, "routes": routes})
    with pytest.raises(WireError):
        worker_messages.decode_batch([header, PAYLOAD, PAYLOAD])


@pytest.mark.parametrize("declined", ["2", 2.0, True])
def test_an_invalid_count_of_declined_attempts_is_a_wire_error(declined: object) -> None:
    with pytest.raises(WireError):
        worker_messages.decode_task([msgpack.packb({"declined": declined}), PAYLOAD])


def test_a_task_for_a_worker_elsewhere_has_no_instant() -> None:
    frames = worker_messages.encode_task(Task(PAYLOAD, "r-7", 1, 0.0004))
    assert msgpack.unpackb(frames[0]) == {
        "id": "r-7",
        "attempt": 1,
        "remaining_ms": 0,
        "plain": True,
    }
    assert worker_messages.decode_task(frames) == Task(PAYLOAD, "r-7", 1, 0.0)


def test_a_request_that_has_lost_its_types_is_refused() -> None:
    task = Task(PAYLOAD, "r-7", 1, 1.0, is_flattened=True)
    with pytest.raises(WireError, match="set probe = true"):
        worker_messages.decode_task(worker_messages.encode_task(task))
    with pytest.raises(WireError, match="set probe = true"):
        worker_messages.decode_batch(worker_messages.encode_batch([task, task]))


def test_a_lone_frame_is_a_payload() -> None:
    assert worker_messages.decode_task([PAYLOAD]) == Task(PAYLOAD)


def test_a_ping_is_a_ping_and_its_reply_is_not_empty() -> None:
    assert worker_messages.decode_task(worker_messages.PING) == Task(b"", is_ping=True)
    assert (
        decode_worker_reply(worker_messages.PONG_EACH, 100, is_trusted=False).outcome
        is Outcome.ANSWER
    )


FIELDS = {"id": "r-7", "attempt": 2, "remaining_ms": 1500, "expires_at": 1001.25, "plain": True}


@pytest.mark.parametrize(
    ("changed", "task"),
    [
        ({}, Task(PAYLOAD, "r-7", 2, 1.5, 1001.25)),
        ({"id": None}, Task(PAYLOAD, "", 2, 1.5, 1001.25)),
        ({"attempt": None}, Task(PAYLOAD, "r-7", 1, 1.5, 1001.25)),
        ({"remaining_ms": None}, Task(PAYLOAD, "r-7", 2, None, 1001.25)),
        ({"remaining_ms": 0.5}, Task(PAYLOAD, "r-7", 2, 0.0005, 1001.25)),
        ({"remaining_ms": 2**64 - 1}, Task(PAYLOAD, "r-7", 2, (2**64 - 1) / 1000, 1001.25)),
        ({"expires_at": None}, Task(PAYLOAD, "r-7", 2, 1.5)),
        ({"op": None, "new": 1}, Task(PAYLOAD, "r-7", 2, 1.5, 1001.25)),
        ({"op": "ping"}, Task(PAYLOAD, "r-7", 2, 1.5, 1001.25, is_ping=True)),
        ({"tell": True}, Task(PAYLOAD, "r-7", 2, 1.5, 1001.25, wants_time=True)),
        ({"plain": None}, Task(PAYLOAD, "r-7", 2, 1.5, 1001.25, is_for_python=True)),
        ({"tell": 1}, Task(PAYLOAD, "r-7", 2, 1.5, 1001.25)),
    ],
)
def test_every_field_of_a_task_header_is_optional(changed: dict[str, Any], task: Task) -> None:
    assert worker_messages.decode_task([pack({**FIELDS, **changed}), PAYLOAD]) == task


@pytest.mark.parametrize(
    "changed",
    [
        {"id": 7},
        {"id": b"r"},
        {"attempt": True},
        {"attempt": 1.0},
        {"remaining_ms": -1},
        {"remaining_ms": True},
        {"remaining_ms": float("nan")},
        {"expires_at": 5},
        {"expires_at": "soon"},
    ],
)
def test_a_task_field_of_the_wrong_type_or_range_is_a_wire_error(changed: dict[str, Any]) -> None:
    with pytest.raises(WireError):
        worker_messages.decode_task([pack({**FIELDS, **changed}), PAYLOAD])


@pytest.mark.parametrize(
    "frames",
    [
        [],
        [pack({}), PAYLOAD, PAYLOAD],
        [b"", PAYLOAD],
        [b"\xc1", PAYLOAD],
        [pack([]), PAYLOAD],
        [pack(["r-7", 2, 1500, 1001.25]), PAYLOAD],
        [pack({"id": 7}), PAYLOAD],
        [pack({"attempt": "1"}), PAYLOAD],
        [pack({"remaining_ms": -1}), PAYLOAD],
        [pack({"expires_at": 5}), PAYLOAD],
        [pack({"x": "a" * size_limits.HEADER_BYTES_MAX}), PAYLOAD],
    ],
)
def test_a_malformed_task_is_a_wire_error(frames: list[bytes]) -> None:
    with pytest.raises(WireError):
        worker_messages.decode_task(frames)


GOOD_FRAMES = [
    *client_request.encode_request({"x": [1, 2]}, timeout_ms=5, id=b"1", once=True, route="r"),
    *worker_messages.encode_error(500, "ValueError: no"),
    *worker_messages.encode_retry("Retry: locked", 2.0),
    *worker_messages.encode_task(Task(PAYLOAD, "r-1", 1, 1.0, 1001.0)),
    *worker_messages.encode_task(Task(PAYLOAD, "r-1", 1, 1.0)),
    reply_encoding.encode_answer(WorkerReply(Outcome.ANSWER, value=b"\x01"), "a", 3, TRIED, "one"),
    reply_encoding.encode_refusal(
        Refuse(RequestId(1), Reason.EXHAUSTED, 2, TRIED, True, 0.5), b"1"
    ),
    struct.pack(">BI", 0xDD, 2**32 - 1),
    b"",
]


@pytest.mark.slow
@given(
    st.lists(st.sampled_from(GOOD_FRAMES).flatmap(damaged), min_size=1, max_size=4), st.booleans()
)
def test_noise_never_raises_anything_but_a_wire_error(frames, is_trusted):
    client_request.decode_request(frames)
    client_request.decode_request([b"", *frames])
    decode_worker_reply(frames, 60, is_trusted)
    for decode in (decode_reply, encoding.decode_payload):
        with suppress(WireError):
            decode(frames[0])
    with suppress(WireError):
        worker_messages.decode_task(frames)
