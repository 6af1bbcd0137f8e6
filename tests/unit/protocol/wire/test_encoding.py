"""Packing and unpacking of msgpack values."""

from typing import Any

import msgpack
import pytest

from balancer.protocol.vocabulary import Outcome, WorkerReply
from balancer.protocol.wire import encoding, worker_messages
from balancer.protocol.wire.encoding import LARGE_BYTES, WireError
from balancer.protocol.wire.reply import decode_reply
from balancer.router.clients import reply_encoding
from balancer.system.text.error_words import NOT_MSGPACK
from tests.support.wire_samples import TRIED, nested, pack


def test_a_payload_is_any_value_and_may_have_any_key() -> None:
    carried: list[Any] = [{1: 2, None: 3, b"x": 4}, [], 0, None, "x"]
    for value in carried:
        assert encoding.decode_payload(pack(value)) == value


def test_an_array_that_is_a_key_is_read_as_a_tuple_and_others_as_lists() -> None:
    grid = {(0, 1): [5, [6]], ((1, (2, b"x")), None): {"a": [{(): [1]}]}, "b": [2]}
    assert encoding.decode_payload(pack(grid)) == grid
    assert encoding.decode_payload(pack([[[grid]]])) == [[[grid]]]
    reply = reply_encoding.encode_answer(
        WorkerReply(Outcome.ANSWER, value=pack(grid)), "a", 1, TRIED, "x"
    )
    assert decode_reply(reply).body == grid


@pytest.mark.parametrize("value", [b"\x81\x81\x01\x01\x02", b"\xc7\x03\xff___"])
def test_a_value_that_cannot_be_read_is_the_error_of_its_worker(value: bytes) -> None:
    answer = WorkerReply(Outcome.ANSWER, value=value)
    reply = decode_reply(reply_encoding.encode_answer(answer, "mine-2", 3, TRIED, "x"))
    assert (reply.status, reply.reason, reply.may_have_run) == (502, "garbled", True)
    assert reply.error.startswith("Error 502: Bad Gateway. The answer of mine-2 cannot be read: ")
    assert (reply.worker, reply.attempts, len(reply.tried), reply.id) == ("mine-2", 3, 2, "x")


@pytest.mark.parametrize(
    ("payload", "error"),
    [
        (b"\xc1", NOT_MSGPACK),
        (nested(2000), "the value is nested too deeply; send a flat list"),
        (b"\x01\x02", NOT_MSGPACK),
        (b"\x81\x81\x01\x02\x01", "a map cannot be a key of another map: {1: 2}"),
        (b"\x81\x92\x03\x81\x01\x02\x01", "a map cannot be a key of another map: {1: 2}"),
        (b"\x81\x91\x01\xc1", NOT_MSGPACK),
        (b"\x81\xa1a\x91\xa1\xff", "at a[0]: a string is not UTF-8; send such data as bytes"),
        (b"", NOT_MSGPACK),
    ],
    ids=[
        "reserved byte",
        "too deep",
        "trailing byte",
        "map as key",
        "map in a key",
        "reserved byte after an array as key",
        "not UTF-8",
        "nothing",
    ],
)
def test_a_payload_that_cannot_be_read_says_why(payload: bytes, error: str) -> None:
    with pytest.raises(WireError) as caught:
        encoding.decode_payload(payload)
    assert str(caught.value) == error


def test_the_error_names_the_place_after_parts_that_can_be_read():
    payload = pack({"good": [1], "bad": "x"}).replace(b"\xa1x", b"\xa1\xff")
    with pytest.raises(WireError, match="at bad"):
        encoding.decode_payload(payload)


def test_a_key_that_is_nested_deeply_is_read_or_refused() -> None:
    try:
        outcome = str(len(encoding.decode_payload(b"\x81" + nested(1000) + b"\x01")))
    except WireError as error:
        outcome = str(error)
    assert outcome == "1" or "too deeply" in outcome


@pytest.mark.parametrize("size_bytes", [LARGE_BYTES - 1, LARGE_BYTES, 3 * LARGE_BYTES])
def test_large_bytes_are_packed_as_msgpack_would(size_bytes: int) -> None:
    value = bytes(range(256)) * (size_bytes // 256 + 1)
    assert worker_messages.encode_value(value[:size_bytes]) == [pack(value[:size_bytes])]


def test_undefined_is_not_set_in_a_header_but_stays_in_a_payload():
    undefined = msgpack.ExtType(0, b"\0")
    sent = {"took_us": undefined, "id": None, "batch": [undefined, {"error": undefined}]}
    assert encoding.decode_map(pack(sent)) == {"id": None, "batch": [None, {}]}
    assert encoding.decode_payload(pack(sent)) == sent
    with pytest.raises(WireError):
        encoding.decode_map(pack({"id": msgpack.ExtType(0, b"a")}))
