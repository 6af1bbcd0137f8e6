"""Each value keeps its type, or arrives as the manual says, and has a plain form."""

import time
from collections import Counter, OrderedDict, defaultdict, deque, namedtuple
from dataclasses import make_dataclass
from enum import Enum, IntEnum
from pathlib import PurePosixPath
from uuid import UUID

import msgpack
import numpy
import pytest

from balancer.protocol.values.payloads import pack_value, unpack_value
from balancer.protocol.values.unsendable import Unsendable
from balancer.protocol.wire.encoding import WireError
from tests.support.values.plain_forms import plain_form
from tests.support.values.samples import DAY, PAIRS, Box
from tests.support.values.sending import Unregistered, sent

Point = namedtuple("Point", "x y")
Level = IntEnum("Level", "LOW HIGH")
Paper = Enum("Paper", {"SMALL": Unregistered(1)})
MORE_PAIRS = [
    (Paper.SMALL, {"part": 1}),
    ((1, (), [(2,)]), [1, [], [[2]]]),
    (Point(1, Level.HIGH), [1, 2]),
    (Counter("aab"), {"a": 2, "b": 1}),
    (OrderedDict(b=1, a=DAY), {"b": 1, "a": "2024-02-29"}),
    (deque([1], 3), [1]),
]


@pytest.mark.parametrize(("value", "plain"), PAIRS + MORE_PAIRS)
def test_a_value_keeps_its_type_and_has_a_plain_form(value, plain):
    assert repr(sent(value)) == repr(value)
    assert plain_form(value) == plain


@pytest.mark.parametrize(
    ("value", "expected"),
    [
        (Unregistered((1, DAY)), {"part": (1, DAY)}),
        ({Unregistered(1)}, [{"part": 1}]),
        (make_dataclass("Box", ["other"])(1), {"other": 1}),
        (Enum("Color", "RED").RED, 1),
        ({numpy.int8(1): (numpy.float32(0.5), numpy.True_)}, {1: (0.5, True)}),
        ([{DAY: 1}.keys()], [[DAY]]),
        (defaultdict(int, a=1), {"a": 1}),
        (type("Text", (str,), {})("a"), "a"),
        (type("Id", (UUID,), {})(int=1), UUID(int=1)),
        (type("Place", (PurePosixPath,), {})("a"), PurePosixPath("a")),
        (namedtuple("Unknown", "x")(1), (1,)),
        (time.gmtime(0), tuple(time.gmtime(0))),
        ({(1, DAY): 1, Box((1,)): 2}, {(1, DAY): 1, Box((1,)): 2}),
        ((DAY, msgpack.ExtType(1, b"a")), (DAY, msgpack.ExtType(1, b"a"))),
    ],
)
def test_other_values_arrive_as_the_manual_says(value, expected):
    assert repr(sent(value)) == repr(expected)


def test_the_plain_form_of_a_set_is_sorted_if_possible():
    assert plain_form({8, 1, -3}) == [-3, 1, 8]
    assert set(plain_form({1, "a"})) == {1, "a"}


@pytest.mark.parametrize("base", [int, float, str, list, tuple, Counter])
def test_a_subclass_with_attributes_is_refused_for_python_only(base):
    value = type("Length", (base,), {})()
    value.unit = "km"
    with pytest.raises(Unsendable, match=f"lose its attributes: convert it to a {base.__name__}"):
        pack_value(value)
    assert plain_form(value) == plain_form(base())


def test_a_mapping_with_a_repeated_key_is_refused():
    form = type("Form", (dict,), {"getlist": lambda self, key: self[key].split()})
    assert sent(form(a="1")) == {"a": "1"}
    with pytest.raises(Unsendable, match="a key has several values"):
        pack_value(form(a="1 2"))


def test_a_request_with_an_enum_that_the_worker_lacks_is_refused():
    payload = pack_value(Enum("Color", "RED").RED, True)
    with pytest.raises(WireError, match=r"has not loaded the enum .*\.Color; import it"):
        unpack_value(payload, True)


def test_an_enum_in_a_function_is_refused():
    class Local(Enum):
        ONE = 1

    with pytest.raises(Unsendable, match="define it outside the function"):
        pack_value(Local.ONE)
    assert plain_form(Local.ONE) == 1
