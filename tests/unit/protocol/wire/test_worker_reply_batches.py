"""A worker's reply to a batch: its values, its errors, and what garbles it."""

from typing import Any
from unittest.mock import ANY

import msgpack
import pytest

from balancer.protocol.vocabulary import Outcome, WorkerReply
from balancer.protocol.wire import encoding, size_limits, worker_messages
from balancer.protocol.wire.worker_reply import decode_batch_reply
from tests.support.wire_samples import pack

LIMIT_BYTES = 1000
EMPTY, GARBLED = WorkerReply(Outcome.EMPTY), WorkerReply(Outcome.GARBLED, error=ANY)
EXPIRED = WorkerReply(Outcome.EXPIRED)


def answer(value: Any) -> WorkerReply:
    return WorkerReply(Outcome.ANSWER, value=pack(value))


def classified(*frames: bytes, is_trusted: bool = False) -> tuple[WorkerReply, ...]:
    return decode_batch_reply(frames, 3, LIMIT_BYTES, is_trusted)[0]


@pytest.mark.parametrize("is_trusted", [False, True])
def test_a_batch_reply_without_errors_has_only_a_count_and_a_time_in_its_header(
    is_trusted: bool,
) -> None:
    replies = [
        worker_messages.encode_value("a"),
        worker_messages.EMPTY_REPLY,
        worker_messages.encode_value(None),
    ]
    frames = worker_messages.encode_batch_reply(replies)
    assert frames == [pack({"batch": 3, "took_us": 1}), pack("a"), b"", pack(None)]
    assert classified(*frames, is_trusted=is_trusted) == (answer("a"), EMPTY, answer(None))


def test_a_batch_reply_has_its_duration_only_if_it_has_no_error() -> None:
    values = [worker_messages.encode_value(number) for number in range(3)]
    frames = worker_messages.encode_batch_reply(values, 0.0021)
    assert decode_batch_reply(frames, 3, LIMIT_BYTES, True)[1] == 0.0021
    frames = worker_messages.encode_batch_reply(
        [*values[:2], worker_messages.encode_error(500, "no")], 0.0021
    )
    assert decode_batch_reply(frames, 3, LIMIT_BYTES, True)[1] is None
    frames[0] = pack({"batch": 3, "took_us": -1})
    assert decode_batch_reply(frames, 3, LIMIT_BYTES, True)[1] is None


def test_one_invalid_value_garbles_the_whole_batch_of_an_untrusted_worker() -> None:
    frames = [pack({"batch": 3}), pack("a"), b"\xc1", pack("c")]
    assert {reply.outcome for reply in classified(*frames)} == {Outcome.GARBLED}


class Large:
    """A frame that stays where it was received."""

    def __init__(self, data: bytes) -> None:
        self.buffer = memoryview(data)

    def __len__(self) -> int:
        return len(self.buffer)


def test_a_large_frame_that_is_not_copied_gives_its_value() -> None:
    values_of_ours: list[encoding.Blob] = [pack("a"), Large(pack("b")), pack("c")]
    frames = [pack({"batch": 3, "took_us": 1}), *values_of_ours]
    replies, _ = decode_batch_reply(frames, 3, LIMIT_BYTES, is_trusted=True)
    assert [bytes(reply.value) for reply in replies] == [pack("a"), pack("b"), pack("c")]


@pytest.mark.parametrize("is_trusted", [False, True])
def test_each_error_stands_beside_the_others_answers(is_trusted: bool) -> None:
    replies = [
        worker_messages.encode_error(500, "ValueError: no"),
        worker_messages.encode_value("b"),
        worker_messages.encode_error(504, "too late"),
    ]
    frames = worker_messages.encode_batch_reply(replies)
    assert msgpack.unpackb(frames[0]) == {
        "batch": [
            {"status": 500, "error": "ValueError: no"},
            None,
            {"status": 504, "error": "too late"},
        ]
    }
    assert frames[1:] == [pack(None), pack("b"), pack(None)]
    error = WorkerReply(Outcome.ANSWER, 500, error="ValueError: no")
    assert classified(*frames, is_trusted=is_trusted) == (error, answer("b"), EXPIRED)


def test_done_and_none_replies_fit_in_the_header_beside_the_longest_errors() -> None:
    count = size_limits.BATCH_MAX - 2
    longest = worker_messages.encode_error(500, "\N{GRINNING FACE}" * 1000)
    replies = [worker_messages.DONE_REPLY, worker_messages.RETURNED_NONE_REPLY, *[longest] * count]
    header, *bodies = worker_messages.encode_batch_reply(replies)
    assert len(header) <= size_limits.batch_header_bytes_max(len(replies))
    entries = msgpack.unpackb(header)["batch"]
    assert entries[:2] == [{"status": 204}, {"status": 404}]
    assert all(entry["error"] for entry in entries[2:])
    assert bodies == [pack(None)] * len(replies)


def errors_of_the_largest_batch(text: str) -> set[str]:
    count = size_limits.BATCH_MAX
    frames = worker_messages.encode_batch_reply([worker_messages.encode_error(500, text)] * count)
    assert len(frames[0]) <= size_limits.worker_frame_bytes_max(1)
    replies, _ = decode_batch_reply(frames, count, LIMIT_BYTES, is_trusted=True)
    assert {reply.status for reply in replies} == {500}
    return {reply.error for reply in replies}


def test_errors_of_1000_ascii_characters_arrive_whole_in_the_largest_batch() -> None:
    assert errors_of_the_largest_batch("x" * 1000) == {"x" * 1000}


def test_longer_errors_are_cut_to_what_fits() -> None:
    [short] = errors_of_the_largest_batch("x" * 4000)
    assert len(pack({"status": 500, "error": short})) == size_limits.BATCH_ENTRY_BYTES_MAX
    [short] = errors_of_the_largest_batch("\N{GRINNING FACE}" * 1000)
    assert set(short) == {"\N{GRINNING FACE}"}
    assert 240 < len(short) < 256


def test_one_long_error_is_not_cut() -> None:
    text = "\N{GRINNING FACE}" * 1000
    replies = [
        worker_messages.encode_error(500, text),
        worker_messages.encode_error(400, "x"),
        worker_messages.EMPTY_REPLY,
    ]
    assert classified(*worker_messages.encode_batch_reply(replies))[0].error == text


NONSENSE = [
    b"",
    b"\xc1",
    b"\xdd\xff\xff\xff\xff",
    pack(3),
    pack([None, None, None]),
    pack({}),
    pack({"batch": None}),
    pack({"batch": True}),
    pack({"batch": 3.0}),
    pack({"batch": "3"}),
    pack({"batch": 2}),
    pack({"batch": 4}),
    pack({"batch": -3}),
    pack({"batch": 2**64 - 1}),
    pack({"batch": []}),
    pack({"batch": [None, None]}),
    pack({"batch": [None, None, None, None]}),
    pack({"batch": {"a": None, "b": None, "c": None}}),
    pack({"batch": [None, None, 500]}),
    pack({"batch": [None, None, [500, "x"]]}),
    pack({"batch": [None, None, {}]}),
    pack({"batch": [None, None, False]}),
    pack({"batch": [None, None, {"status": 200}]}),
    pack({"batch": [None, None, {"status": 503, "error": "x"}]}),
    pack({"batch": [None, None, {"status": True}]}),
    pack({"batch": [None, None, {"status": 500.0}]}),
    pack({"batch": [None, None, {"status": 500, "error": b"x"}]}),
    pack({"batch": [None, None, {500: "status"}]}),
    pack({"batch": [None, None, msgpack.ExtType(5, b"x")]}),
    pack({"batch": [[None] * 500] * 3}),
    pack({"batch": 3, "took_us": 0}) + b"\x00",
    pack({"batch": 3, "x": "x" * size_limits.batch_header_bytes_max(3)}),
    pack({"status": 500, "error": "x"}),
]


@pytest.mark.parametrize("is_trusted", [False, True])
@pytest.mark.parametrize("header", NONSENSE, ids=lambda header: header[:30].hex())
def test_a_batch_reply_with_an_invalid_header_is_garbled(header: bytes, is_trusted: bool) -> None:
    assert classified(header, b"\x01", b"\x02", b"\x03", is_trusted=is_trusted) == (GARBLED,) * 3


@pytest.mark.parametrize("count", [0, 1, 2, 4, 100])
@pytest.mark.parametrize("header", [pack({"batch": 3, "took_us": 0}), pack({"batch": [None] * 3})])
def test_a_wrong_number_of_values_is_garbled(header: bytes, count: int) -> None:
    assert classified(header, *[b"\x01"] * count, is_trusted=True) == (GARBLED,) * 3


def test_a_single_reply_to_a_batch_is_garbled() -> None:
    for frames in (
        worker_messages.encode_value("x"),
        worker_messages.EMPTY_REPLY,
        worker_messages.encode_error(500, "x"),
    ):
        assert classified(*frames, is_trusted=True) == (GARBLED,) * 3


@pytest.mark.parametrize("header", [pack({"batch": 3, "took_us": 0}), pack({"batch": [None] * 3})])
def test_a_value_that_is_not_msgpack_is_garbled_unless_the_worker_is_trusted(
    header: bytes,
) -> None:
    for value in (b"\xc1", b"\x01\x02", b"\x92\x01", b"plain text", b"\x91" * 900 + b"\x92\x01"):
        frames = [header, b"\x01", b"", value]
        assert classified(*frames) == (GARBLED,) * 3
        trusted = classified(*frames, is_trusted=True)
        assert trusted == (answer(1), EMPTY, WorkerReply(Outcome.ANSWER, value=value))


@pytest.mark.parametrize("is_trusted", [False, True])
def test_a_value_above_the_limit_is_garbled_even_if_it_belongs_to_an_error(
    is_trusted: bool,
) -> None:
    at_limit, beyond = pack("x" * (LIMIT_BYTES - 3)), pack("x" * (LIMIT_BYTES - 2))
    header = pack({"batch": [None, None, {"status": 500}]})
    assert GARBLED not in classified(header, b"\x01", b"", at_limit, is_trusted=is_trusted)
    assert classified(header, b"\x01", b"", beyond, is_trusted=is_trusted) == (GARBLED,) * 3


def test_an_errors_value_is_ignored() -> None:
    header = pack({"batch": [None, None, {"status": 500}]})
    for ignored in (b"", b"\xc1"):
        replies = classified(header, b"\x01", b"\x01", ignored)
        assert replies[2] == WorkerReply(Outcome.ANSWER, 500)
