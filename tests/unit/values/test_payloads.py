"""Values are read as they were written, and invalid typed payloads are refused."""

from collections import deque
from dataclasses import make_dataclass
from enum import Enum

import msgpack
import numpy
import pytest
from hypothesis import given

from balancer.core.events import Outcome, WorkerReply
from balancer.values.payloads import pack_value, plain_form
from balancer.wire.reply import decode_reply
from balancer.wire.reply_encoding import encode_answer, shorten
from balancer.wire.worker_messages import decode_batch, encode_batch
from tests.support.values.samples import DAY, PAIRS, PLAIN, TYPED, Box
from tests.support.values.strategies import TYPED_VALUES
from tests.unit.values.sending import Unregistered, sent


@pytest.mark.parametrize(("value", "plain"), PAIRS)
def test_a_value_keeps_its_type_and_has_a_plain_form(value, plain):
    assert repr(sent(value)) == repr(value)
    assert plain_form(value) == plain


@given(TYPED_VALUES)
def test_any_value_of_known_types_arrives_as_it_was(value):
    assert repr(sent(value)) == repr(value)


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        (Unregistered((1, DAY)), {"part": [1, DAY]}),
        ({Unregistered(1)}, [{"part": 1}]),
        (make_dataclass("Box", ["other"])(1), {"other": 1}),
        (Enum("Color", "RED").RED, 1),
        ({numpy.int8(1): (numpy.float32(0.5), numpy.True_)}, {1: [0.5, True]}),
        (deque([{DAY: 1}.keys()]), [[DAY]]),
        ({(1, DAY): 1, Box((1,)): 2}, {(1, DAY): 1, Box((1,)): 2}),
        ((DAY, msgpack.ExtType(1, b"a")), [DAY, msgpack.ExtType(1, b"a")]),
    ],
)
def test_other_values_arrive_as_the_manual_says(value, expected):
    assert repr(sent(value)) == repr(expected)


def test_the_plain_form_of_a_set_is_sorted_if_possible():
    assert plain_form({8, 1, -3}) == [-3, 1, 8]
    assert set(plain_form({1, "a"})) == {1, "a"}


def test_a_batch_for_an_endpoint_has_plain_payloads():
    payloads = [pack_value(TYPED * 50), pack_value(1)]
    frames = encode_batch([("a", 1, 1.0, None)] * 2, payloads)
    assert [msgpack.unpackb(frame) for frame in frames[1:]] == [PLAIN * 50, 1]
    assert [task.payload for task in decode_batch(frames)] == payloads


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


@pytest.mark.parametrize("packed", [pack_value(TYPED), b"\x91" * 1025 + b"\x07"], ids=len)
def test_any_result_can_be_replaced_if_its_client_does_not_read(packed):
    answer = encode_answer(WorkerReply(Outcome.ANSWER, 200, packed), "a", 1, (), None)
    assert decode_reply(shorten(answer)).reason == "unread"
