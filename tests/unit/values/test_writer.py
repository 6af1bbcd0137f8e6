"""Each value is written as plain msgpack, with a description from which its types are rebuilt."""

from collections import deque
from dataclasses import make_dataclass
from enum import Enum

import msgpack
import numpy
import pytest

from balancer.values.payloads import plain_form
from tests.support.values.samples import DAY, PAIRS, Box
from tests.unit.values.sending import Unregistered, sent


@pytest.mark.parametrize(("value", "plain"), PAIRS)
def test_a_value_keeps_its_type_and_has_a_plain_form(value, plain):
    assert repr(sent(value)) == repr(value)
    assert plain_form(value) == plain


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
