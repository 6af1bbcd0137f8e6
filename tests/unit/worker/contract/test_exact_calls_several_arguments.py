"""The several arguments of a call bind as in Python."""

import re
from datetime import date

import pytest

from balancer.protocol.values.call_payloads import ArgumentList
from balancer.protocol.values.payloads import pack_value, unpack_value
from balancer.protocol.values.reader import flatten
from balancer.worker.calls.handler_calls import answer
from tests.support.tasks import batch_frames
from tests.support.web.direct_requests import Served, returning_arguments


@pytest.mark.parametrize(
    ("parameters", "options", "expected"),
    [
        ("a, b=0", "", [5, 3]),
        ("a: 'str | None' = None, /, b=0, c=1", "", [5, 3, 1]),
        ("a: dict, b=0", "", [5, 3]),
        ("a: Any, b=0", "", [5, 3]),
        pytest.param(
            "a: float, b: float = 0",
            "validate=True",
            [5.0, 3.0],
            marks=pytest.mark.needs("pydantic"),
        ),
        ("*numbers", "", [(5, 3)]),
        ("request, b=0", "", [5, 3]),
        ("a: list[int], b=0", "", [5, 3]),
    ],
)
def test_several_arguments_fill_the_parameters_by_position(parameters, options, expected):
    assert returning_arguments(parameters, options).call(5, 3) == repr(expected)


@pytest.mark.parametrize(
    "source",
    [
        "def f(a): return a",
        "def f(a, *, b=0): return a",
        "@task(unpack=False)\ndef f(a, b=0): return a",
        "class f:\n def batch(self, requests): return requests",
    ],
)
def test_a_handler_of_one_value_refuses_several_and_its_advice_works(source):
    served = Served(source)
    assert re.fullmatch("400: .*put them in a list", served.call(5, 3))
    assert served.call([5, 3]) == [5, 3]


def test_arguments_keep_their_types():
    day = date(2020, 1, 2)
    assert returning_arguments("a, b=0").call(day, (1,)) == repr([day, (1,)])


def test_a_decorator_gets_the_arguments_as_they_are_written():
    source = "def inner(a, b=0): return [a, b]\ndef f(*args): return inner(*args)"
    assert Served(source).call(5, 3) == [5, 3]


def test_each_request_of_a_batch_has_its_own_mark():
    pair, handler = pack_value([5, 3]), Served("def f(a, b=2): return a * b").handler
    frames = batch_frames([("a", 1, 60, None)] * 2, [pack_value(ArgumentList([5, 3])), pair])
    assert [*map(unpack_value, answer(frames, handler)[1:])] == [15, [5, 3, 5, 3]]


def test_a_worker_in_another_language_gets_the_plain_list():
    assert flatten(pack_value(ArgumentList([5, 3])), 100) == pack_value([5, 3])
