"""A damaged or hostile payload is read or refused, within a limit on memory."""

import sys
import tracemalloc
from contextlib import suppress

import msgpack
import numpy
import pytest
from hypothesis import given
from hypothesis import strategies as st

from balancer.protocol.values.budget import TooLarge
from balancer.protocol.values.payloads import pack_value, unpack_value
from balancer.protocol.values.reader import flatten
from balancer.protocol.wire.encoding import WireError
from tests.support.values.frame_strategies import damaged
from tests.support.values.plain_forms import marked
from tests.support.values.samples import DAY, TYPED, Box
from tests.support.values.sending import Unregistered, sent, tagged, written_by_hand


@pytest.mark.parametrize(
    ("value", "text"),
    [
        (tagged("numpy.array", "|O", [1], bytes(8)), "dtype is not supported"),
        (tagged("numpy.array", "<f8", [1000], bytes(8)), "cannot reshape"),
        (tagged("numpy.array", "<U9999999", [8], [""] * 8, {}), "far more memory"),
        (tagged("numpy.array", "<U99", [1], [[""] * 9], {}), "are not texts"),
        (tagged("numpy.array", "O", [2**40], [1], {}), "cannot reshape"),
        (tagged("timedelta", "soon"), "not an ISO 8601 duration"),
        (tagged("quaternion", 1), "'quaternion' is unknown: install the same version"),
        (tagged("Decimal", 1), "a str was expected"),
        ([tagged("memory", 0, 9)] * 2, r"at \[1\]: .*more memory than the payload has"),
        ({"a": tagged("date")[0]}, "not the first item of an array"),
        ([tagged("object\0Fraction\0\0", [1, 0])], r"at \[0\]: .*ZeroDivisionError"),
    ],
)
def test_a_wrong_form_is_refused(value, text):
    with pytest.raises(WireError, match=text):
        unpack_value(written_by_hand(value, bytes(9)))


def test_the_error_names_the_place():
    payload = pack_value({"rows": [(), Box((1, DAY))]}).replace(b"2024", b"xxxx")
    with pytest.raises(WireError, match=r"^at rows\[1\]\.sides\[1\]: decoding a date raised"):
        unpack_value(payload)


def test_a_key_of_an_unknown_class_is_refused_with_the_fix():
    with pytest.raises(WireError, match=r"a dict key is an object .* dataclasses\.astuple"):
        sent({Unregistered(1): 2})


@pytest.mark.parametrize("family", ["object", "enum", "named", "fields"])
def test_a_receiver_imports_nothing_that_a_peer_names(family):
    assert [*unpack_value(written_by_hand(tagged(f"{family}\0Name\0this\0", [1], "A")))] == [1]
    assert "this" not in sys.modules


@pytest.mark.slow
@pytest.mark.filterwarnings("ignore")
@given(st.sampled_from([*TYPED, TYPED]).map(pack_value).flatmap(damaged))
def test_a_damaged_payload_raises_only_wire_errors_and_takes_little_memory(payload):
    tracemalloc.start()
    try:
        for read in unpack_value, lambda one: flatten(one, 1 << 20):
            with suppress(WireError):
                read(payload)
        assert tracemalloc.get_traced_memory()[1] < 32 << 20
    finally:
        tracemalloc.stop()


@pytest.mark.parametrize(
    ("payload", "text"),
    [
        (pack_value(DAY) + b"\x01", "extra data after the first value"),
        (pack_value(DAY)[:-1], "incomplete"),
        (b"\xc1\x41" + pack_value(DAY)[2:], "install the same version"),
        (marked((b"\x92" + msgpack.packb(tagged("tuple")[0])) * 9999 + b"\1"), "nested too deeply"),
    ],
    ids=["longer", "shorter", "unknown flags", "deep"],
)
def test_a_payload_of_another_shape_is_refused(payload, text):
    with pytest.raises(WireError, match=text):
        unpack_value(payload)


ENDLESS = ["range", None, 0, 10**12, 1]
SHORT_RANGE = ["range", None, 0, 1000, 1]
LONG_LABEL = ["labels", None, ["objects", "object", ["x" * 100_000]], None]
REPEATED = ["categories", "category", ["numbers", "int8", "|i1", bytes(100_000)], LONG_LABEL, False]
LONG_ARRAY = tagged("numpy.array", "|b1", [10_000], bytes(10_000))
ARRAY_LABEL = ["labels", None, ["objects", "object", [LONG_ARRAY]], None]
REPEATED_ARRAY = [*REPEATED[:2], ["numbers", "int8", "|i1", bytes(1000)], ARRAY_LABEL, False]


@pytest.mark.parametrize(
    "payload",
    [
        pack_value(numpy.empty((10**9, 0))),
        pack_value(numpy.zeros((100_000, *[1] * 30), "u1")),
        pack_value(numpy.zeros(600_000, "u1")),
        written_by_hand(tagged("pandas.Index", ENDLESS)),
        written_by_hand(tagged("pandas.Series", None, REPEATED, ENDLESS)),
        written_by_hand(tagged("pandas.Series", None, REPEATED_ARRAY, SHORT_RANGE)),
    ],
    ids=["empty rows", "short rows", "numbers", "range", "labels", "arrays as labels"],
)
def test_the_plain_form_cannot_grow_beyond_its_limit(payload):
    tracemalloc.start()
    try:
        with pytest.raises(TooLarge):
            flatten(payload, 1 << 20)
        assert tracemalloc.get_traced_memory()[1] < 8 << 20
    finally:
        tracemalloc.stop()
