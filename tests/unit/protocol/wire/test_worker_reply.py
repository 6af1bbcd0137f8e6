"""The balancer classifies a worker's reply."""

from typing import Any
from unittest.mock import ANY

import pytest

from balancer.protocol.vocabulary import Outcome, RetryLater, WorkerReply
from balancer.protocol.wire import size_limits, worker_messages
from balancer.protocol.wire.reply import decode_reply
from balancer.protocol.wire.worker_reply import decode_worker_reply
from balancer.router.clients import reply_encoding
from tests.support.wire_samples import LIMIT_BYTES, classified, nested, pack

GARBLED = WorkerReply(Outcome.GARBLED, error=ANY)


@pytest.mark.parametrize("is_trusted", [False, True])
def test_each_kind_of_worker_reply_decodes_to_its_outcome(is_trusted: bool) -> None:
    value = worker_messages.encode_value({"a": [1, 2.5]})
    assert classified(*value, is_trusted=is_trusted) == WorkerReply(
        Outcome.ANSWER, value=pack({"a": [1, 2.5]})
    )
    assert classified(*worker_messages.EMPTY_REPLY, is_trusted=is_trusted) == WorkerReply(
        Outcome.EMPTY
    )
    for status in (400, 500):
        error = worker_messages.encode_error(status, "ValueError: no")
        assert classified(*error, is_trusted=is_trusted) == WorkerReply(
            Outcome.ANSWER, status, error="ValueError: no"
        )
    assert classified(*worker_messages.DONE_REPLY, is_trusted=is_trusted).outcome is Outcome.DONE
    assert (
        classified(*worker_messages.RETURNED_NONE_REPLY, is_trusted=is_trusted).outcome
        is Outcome.NOTHING
    )
    late = worker_messages.encode_error(504, "too late")
    assert classified(*late, is_trusted=is_trusted) == WorkerReply(Outcome.EXPIRED)


@pytest.mark.parametrize("value", [0, False, [], {}, None, "", b""])
def test_a_packed_empty_or_false_value_is_an_answer(value: Any) -> None:
    assert classified(pack(value)).outcome is Outcome.ANSWER


def test_a_value_at_the_size_limit_passes_and_one_byte_more_does_not() -> None:
    room = LIMIT_BYTES - 3
    for is_trusted in (False, True):
        assert classified(pack("x" * room), is_trusted=is_trusted).outcome is Outcome.ANSWER
        assert classified(pack("x" * (room + 1)), is_trusted=is_trusted) == GARBLED
        assert classified(pack({"status": 500}), b"x" * 1001, is_trusted=is_trusted) == GARBLED


@pytest.mark.parametrize(
    "value",
    [
        b"\x01\x02",
        b"\xc1",
        b"\x92\x01",
        b"\xa5hell",
        b"\xdd\xff\xff\xff\xff",
        b"\xdb\xff\xff\xff\xff",
        nested(1025),
        b"plain text",
        b'{"json": true}',
    ],
    ids=lambda value: value[:20].hex(),
)
def test_anything_but_exactly_one_value_is_garbled_unless_the_worker_is_trusted(
    value: bytes,
) -> None:
    assert decode_worker_reply([value], 10_000, is_trusted=False) == GARBLED
    trusted = decode_worker_reply([value], 10_000, is_trusted=True)
    assert trusted == WorkerReply(Outcome.ANSWER, value=value)


def test_the_deepest_value_that_passes_can_still_be_read_inside_the_reply() -> None:
    for depth in range(1015, 1030):
        reply = decode_worker_reply([nested(depth)], 10_000, is_trusted=False)
        if reply.outcome is Outcome.ANSWER:
            decode_reply(reply_encoding.encode_answer(reply, "a", 1, (), None))
        else:
            assert reply == GARBLED


@pytest.mark.parametrize(
    "frames",
    [
        [pack({"status": 200}), b"\x01"],
        [pack({"status": 503}), b"\x01"],
        [pack({"status": 500.0}), b"\x01"],
        [pack({"status": True}), b"\x01"],
        [pack({"status": 500, "error": b"bytes"}), b"\x01"],
        [pack({}), b"\x01"],
        [pack([500]), b"\x01"],
        [b"\xc1", b"\x01"],
        [b"", b"\x01"],
        [b"", b""],
        [pack({"status": 500, "error": "x" * size_limits.HEADER_BYTES_MAX}), b"\x01"],
        [pack({"status": 500}), b"\x01", b"\x01"],
        [b"\x01", b"\x01", b"\x01"],
    ],
)
@pytest.mark.parametrize("is_trusted", [False, True])
def test_a_reply_in_an_unknown_format_is_garbled(frames: list[bytes], is_trusted: bool) -> None:
    assert classified(*frames, is_trusted=is_trusted) == GARBLED


def test_a_handler_can_ask_for_a_later_attempt() -> None:
    frames = worker_messages.encode_retry("Retry: locked", 2.0)
    expected = RetryLater(Outcome.RETRY, 503, error="Retry: locked", delay_s=2.0)
    assert classified(*frames) == expected
    assert classified(pack({"status": 503, "retry_after_ms": -1}), b"\xc0") == GARBLED


def test_an_error_answer_needs_no_text_and_its_value_is_ignored() -> None:
    assert classified(pack({"status": 500}), b"\xc1") == WorkerReply(Outcome.ANSWER, 500)
    assert classified(pack({"status": 500}), b"") == WorkerReply(Outcome.ANSWER, 500)
