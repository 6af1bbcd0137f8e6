"""Values are read as they were written, and invalid typed payloads are refused."""

import subprocess
import sys
from collections import deque
from contextlib import suppress
from dataclasses import dataclass, make_dataclass
from datetime import datetime
from enum import Enum
from zoneinfo import ZoneInfo, available_timezones

import msgpack
import numpy
import pytest
from hypothesis import given
from hypothesis import strategies as st

from balancer import register_type
from balancer.core.events import Outcome, WorkerReply
from balancer.values.payloads import pack_value, plain_form, unpack_value
from balancer.values.unsendable import Unsendable
from balancer.wire.encoding import WireError
from balancer.wire.reply import decode_reply
from balancer.wire.reply_encoding import encode_answer, shorten
from balancer.wire.typed_payload import head_for
from balancer.wire.worker_messages import decode_batch, encode_batch
from tests.support.processes import PROJECT
from tests.support.values.frame_strategies import damaged
from tests.support.values.samples import DAY, PAIRS, PLAIN, TYPED, Box
from tests.support.values.strategies import TYPED_VALUES


@dataclass(frozen=True)
class Unregistered:
    part: object


def sent(value):
    return unpack_value(pack_value(value))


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


def test_a_repeated_hour_keeps_its_zone_and_instant():
    if "Europe/Berlin" not in available_timezones():
        pytest.skip("needs tzdata")
    value = datetime(2024, 10, 27, 2, 30, fold=1, tzinfo=ZoneInfo("Europe/Berlin"))
    assert repr(sent(value)) == repr(value)


def test_the_instant_stays_if_the_sender_has_other_rules_for_the_zone():
    if "Europe/Berlin" not in available_timezones():
        pytest.skip("needs tzdata")
    types, text = ["datetime", "Europe/Berlin", 0], "2024-07-01T12:00:00+01:00"
    assert unpack_value(head_for(msgpack.packb(types)) + msgpack.packb(text)).isoformat() == text


def test_the_plain_form_of_a_set_is_sorted_if_possible():
    assert plain_form({8, 1, -3}) == [-3, 1, 8]
    assert set(plain_form({1, "a"})) == {1, "a"}


@pytest.mark.parametrize("dtype", [*"?bBhHiIqQefdFDUS", ">i4", ">c8", "M8[ns]", ">M8[D]", "m8[5s]"])
def test_an_array_keeps_its_dtype_and_shape(dtype):
    for shape in [(), (0,), (2, 0, 3), (15,), (3, 16, 2), (1, 65536)]:
        array = numpy.asarray(numpy.random.default_rng(1).integers(-9, 99, shape)).astype(dtype).T
        back = sent(array)
        numpy.testing.assert_array_equal(back, array, strict=True)
        assert back.flags.writeable
        if array.dtype.kind not in "cMm":
            assert plain_form(array) == array.tolist()


@pytest.mark.parametrize("shape", [(), (0, 2), (2,), (2, 3)])
@pytest.mark.parametrize("item", ["label", None, DAY, [1, 2], Box((1,))])
def test_an_array_of_objects_keeps_its_items_and_shape(item, shape):
    array = numpy.empty(shape, object)
    array.fill(item)
    assert repr(sent(array)) == repr(array)
    assert plain_form(array) == plain_form(array.tolist())


def test_the_error_names_the_place_in_an_array_of_objects():
    with pytest.raises(Unsendable, match=r"^at rows\[0\]\[1\]: an object of type module"):
        pack_value({"rows": numpy.array([["a", sys]], object)})


@pytest.mark.parametrize(
    ("value", "text"),
    [
        (numpy.ma.array([None], mask=[True]), "send filled"),
        (numpy.zeros(1, "i4,f4"), "send tolist"),
        (numpy.ma.array([1], mask=[True]), "send filled"),
        ({Unregistered(1): 2}, "the key .* send astuple"),
    ],
)
def test_a_value_without_a_plain_form_is_refused(value, text):
    with pytest.raises(Unsendable, match=rf"^at \[0\].part: .*{text}"):
        pack_value([Unregistered(value)])


@pytest.mark.parametrize(
    ("types", "plain", "text"),
    [
        (["ndarray", "|O", [1]], [1], "dtype is not supported"),
        (["ndarray", "<f8", [1000]], [1.0], "needs 9003 bytes"),
        (["ndarray", "<U9999999", [8]], [""] * 8, "far more memory"),
        (["ndarray", "<U99", [1]], [[""] * 9], "not have its shape"),
        (["object_array", [2**40], None], [1], "not have its shape"),
        (["ndarray", "<f8", [-1]], [], "the shape is invalid"),
        (["timedelta"], "soon", "not a duration"),
        (["decimal"], 1, "it is not a string"),
        (["list", 2**60, None], [1], "it has 1 items"),
        (["list", 1, ["object", "Fraction", None]], [[1, 0]], r"at \[0\]: .*ZeroDivisionError"),
    ],
)
def test_a_wrong_description_is_refused(types, plain, text):
    with pytest.raises(WireError, match=text):
        unpack_value(head_for(msgpack.packb(types)) + msgpack.packb(plain))


@pytest.mark.parametrize("types", [["object", "decimal.Decimal", None], ["of a later version"]])
def test_an_unknown_name_gives_the_plain_form(types):
    assert unpack_value(head_for(msgpack.packb(types)) + msgpack.packb("1")) == "1"


@pytest.mark.filterwarnings("ignore")
@given(st.sampled_from(TYPED).map(pack_value).flatmap(damaged))
def test_a_damaged_payload_raises_only_wire_errors(payload):
    with suppress(WireError):
        unpack_value(payload)


def test_bytes_after_a_typed_value_are_refused():
    with pytest.raises(WireError, match="more than one value"):
        unpack_value(pack_value(DAY) + b"\x01")


def test_an_unknown_zone_leaves_the_offset():
    types, text = ["datetime", "Europe/Atlantis", 0], "2024-07-01T12:00:00+01:00"
    assert unpack_value(head_for(msgpack.packb(types)) + msgpack.packb(text)).isoformat() == text


def test_a_registration_that_cannot_work_is_refused():
    with pytest.raises(TypeError, match="pass both functions"):
        register_type(range)
    with pytest.raises(ValueError, match="pass another name"):
        register_type(Unregistered, name="Box")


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


def test_numpy_is_needed_only_for_arrays():
    program = f"""
import sys, balancer.worker.request_loop, balancer.client
from balancer.values.payloads import *
assert unpack_value(pack_value({{1}})) == {{1}} and "numpy" not in sys.modules
sys.modules["numpy"] = None
assert unpack_value({pack_value(numpy.arange(2))!r}) == [0, 1]
"""
    subprocess.run([sys.executable, "-c", program], cwd=PROJECT, check=True)


@pytest.mark.parametrize("packed", [pack_value(TYPED), b"\x91" * 1025 + b"\x07"], ids=len)
def test_any_result_can_be_replaced_if_its_client_does_not_read(packed):
    answer = encode_answer(WorkerReply(Outcome.ANSWER, 200, packed), "a", 1, (), None)
    assert decode_reply(shorten(answer)).reason == "unread"
