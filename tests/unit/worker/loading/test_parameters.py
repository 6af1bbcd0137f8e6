"""Functions with several parameters take them from the request. All others get it whole."""

import asyncio
import functools
import json
import logging
from unittest import mock

import pytest

from balancer import AsyncClient, BadRequest, Cluster, HandlerError, task
from balancer.worker.contract.descriptions import describe_handler
from balancer.worker.handler import iterator_of, load
from balancer.worker.loading.handler_import import UnknownHandler, routes_of
from tests.unit.worker.request_info import about


def passing(function):
    @functools.wraps(function)
    def wrapper(*args, **kwargs):
        assert len(args) + len(kwargs.keys())
        logging.getLogger(__name__).debug("called with %s and %s", args, kwargs)
        return function(*args, **kwargs)

    return wrapper


class Passing:
    def __init__(self, function):
        functools.update_wrapper(self, function)

    def __call__(self, *args, **kwargs):
        return self.__wrapped__(*args, **kwargs)


def supplying(function):
    @functools.wraps(function)
    def wrapper(*args, **kwargs):
        return function(*args, b="own", **kwargs)

    return wrapper


def storing(function):
    @functools.wraps(function)
    def wrapper(*args, **kwargs):
        kwargs["b"] = "own"
        return function(*args, **kwargs)

    return wrapper


def defaulting(function):
    @functools.wraps(function)
    def wrapper(*args, **kwargs):
        kwargs.setdefault("b", "own")
        return function(*args, **kwargs)

    return wrapper


def filling(function):
    @functools.wraps(function)
    def wrapper(*args, **kwargs):
        dict.update(kwargs, b="own")
        return function(*args, **kwargs)

    return wrapper


def binding(function):
    with_own = functools.partial(function, b="own")

    @functools.wraps(function)
    def wrapper(*args, **kwargs):
        return with_own(*args, **kwargs)

    return wrapper


def pair(a, b):
    return [a, b]


def subtract(a: int, b: int, times: float = 1):
    return (a - b) * times


async def later(a, b):
    return [a, b]


def chunks(a, b):
    yield from (a, b)


async def later_chunks(a, *, b):
    yield a
    yield b


def kinds(a, /, *, b):
    return [a, b]


def rest(a, b, *items, **names):
    return [a, b, items, names]


def optional(a, b="own"):
    return [a, b]


@task(unpack=True, retries=1)
def unpacked(a, b="default"):
    return [a, b]


@task(unpack=False)
def whole(a, b="own"):
    return [a, b]


class Instances:
    @passing
    def __call__(self, a, b):
        return [a, b]


class OnlySeveral:
    @passing
    def decorated(self, a, b): ...
    def plain(self, a, b): ...
    def no_request(self): ...


class WithHelper:
    def one(self, request): ...
    def helper(self, a, b): ...
    @task
    def marked(self, a, b):
        return [a, b]


class Batches:
    @task(unpack=True)
    def batch(self, requests): ...


decorated, cached, wrapped = passing(passing(later)), functools.cache(pair), Passing(pair)
bound = functools.partial(lambda first, a, b: [a, b], 0)
supplied, stored, defaulted = passing(supplying(pair)), storing(pair), defaulting(pair)
prebound, filled = binding(pair), filling(pair)
patched = mock.patch(f"{__name__}.rest", new_callable=lambda: "own")(pair)
trusted = task(unpack=True)(mock.patch.dict({})(pair))


def call(name, request):
    result = load(f"{__name__}:{name}").for_route("marked").handle(request, about)
    return [*iterator_of(result)] if name.endswith("chunks") else result


@pytest.mark.slow
@pytest.mark.parametrize("request_", [[1, 2], {"b": 2, "a": 1}])
@pytest.mark.parametrize(
    "name",
    [
        *("pair", "later", "chunks", "later_chunks", "kinds", "unpacked", "decorated", "cached"),
        *("wrapped", "bound", "trusted", "Instances", "WithHelper"),
    ],
)
def test_the_items_of_a_request_are_the_arguments(name, request_):
    assert call(name, request_) == [1, 2]


@pytest.mark.parametrize(
    "name",
    [
        *("optional", "whole", "supplied", "stored", "defaulted", "prebound"),
        *("patched", "filled"),
    ],
)
def test_a_handler_that_can_take_one_argument_gets_the_whole_request(name):
    assert call(name, [1, 2]) == [[1, 2], "own"]


def test_a_lone_value_is_the_first_argument():
    assert call("unpacked", b"file") == [b"file", "default"]


def test_variable_parameters_take_the_rest():
    assert call("rest", [1, 2, 3]) == [1, 2, (3,), {}]
    assert call("rest", {"a": 1, "b": 2, "c": 3}) == [1, 2, (), {"c": 3}]


@pytest.mark.parametrize(
    ("name", "request_", "text"),
    [
        ("subtract", {"a": 1}, r"^no argument for 'b'; .*: a, b, times \(optional\); send"),
        ("decorated", [1], "^no argument for 'b';"),
        ("kinds", "text", "^no argument for 'b';"),
        ("pair", None, "^no argument for 'a', 'b';"),
        ("chunks", {"a": 1, "b": 2, "c": 3}, "^there is no parameter 'c';"),
        ("rest", {"a": 1, "b": 2, 3: 4}, "^there is no parameter 3;"),
        ("kinds", [1, 2, 3], r"^too many arguments \(3\);"),
    ],
)
def test_wrong_arguments_are_named(name, request_, text):
    with pytest.raises(BadRequest, match=text):
        call(name, request_)


def test_a_helper_serves_no_route():
    assert routes_of(WithHelper) == ["marked"]
    assert routes_of(OnlySeveral) == ["decorated", "plain"]


def test_a_batch_cannot_be_unpacked():
    with pytest.raises(UnknownHandler, match="remove unpack=True"):
        load(f"{__name__}:Batches")


def test_the_parameters_are_described():
    assert json.loads(describe_handler(f"{__name__}:subtract"))[""]["request"] == {
        "type": "object",
        "description": "Parameters, by name or in a list: a, b, times (optional).",
        "properties": {
            "a": {"type": "integer"},
            "b": {"type": "integer"},
            "times": {"type": "number", "default": 1},
        },
        "required": ["a", "b"],
        "additionalProperties": False,
    }


def test_a_call_takes_several_arguments():
    with Cluster([subtract, later_chunks], workers=0) as cluster:
        assert cluster.call.subtract(3, 1) == cluster.call(3, 1, route="subtract") == 2
        assert cluster.submit.subtract(3, 1, 2).result() == 4
        assert [*cluster.map.subtract([(3, 1), {"a": 1, "b": 3}])] == [2, -2]
        assert [*cluster.stream.later_chunks([1, 2])] == [1, 2]
        with pytest.raises(BadRequest, match="'b'"):
            next(cluster.stream.later_chunks(1))
        with pytest.raises(HandlerError, match="TypeError: unsupported operand"):
            cluster.call.subtract("3", 1)


@pytest.mark.slow
def test_a_call_of_an_async_client_takes_several_arguments():
    async def ask(address):
        async with AsyncClient(address) as client:
            chunks = [one async for one in client.stream.subtract(5, 1)]
            return [await client.call.subtract(3, 1), await client.submit(4, 1), *chunks]

    with Cluster(subtract, workers=1) as cluster:
        assert asyncio.run(ask(cluster.address)) == [2, 3, 4]
