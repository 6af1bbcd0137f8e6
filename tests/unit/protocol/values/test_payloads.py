"""Requests and results are unpacked as they were packed."""

import msgpack
import pytest
from hypothesis import given

from balancer.protocol.values.payloads import pack_value, unpack_value
from balancer.protocol.vocabulary import Outcome, WorkerReply
from balancer.protocol.wire.reply import decode_reply
from balancer.router.clients.reply_encoding import encode_answer
from tests.support.values.sending import sent
from tests.support.values.strategies import TYPED_VALUES


@pytest.mark.slow
@given(TYPED_VALUES)
def test_any_value_of_known_types_arrives_as_it_was(value):
    assert repr(sent(value)) == repr(value)


def body_of(packed):
    return decode_reply(
        encode_answer(WorkerReply(Outcome.ANSWER, 200, packed), "a", 1, (), None)
    ).body


def test_a_result_may_be_as_deep_as_msgpack_reads():
    body = body_of(b"\x91" * 1024 + b"\x07")
    for _ in range(1024):
        (body,) = body
    assert body == 7


def test_text_of_a_result_that_is_not_utf_8_arrives_as_bytes():
    packed = msgpack.packb({b"\xff": ["é", b"caf\xe9"]}, use_bin_type=False)
    assert body_of(packed) == {b"\xff": ["é", b"caf\xe9"]}


def test_a_plain_value_is_packed_as_msgpack_alone():
    value = {"rows": [1, 2.5, "a", b"b", None]}
    assert pack_value(value) == msgpack.packb(value)
    assert unpack_value(msgpack.packb(value)) == value
