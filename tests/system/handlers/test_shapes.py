"""Each shape of handler that the guides describe, called in each way."""

import asyncio
import inspect
from typing import NamedTuple

import msgpack
import pytest
import zmq

from balancer import Cluster, ClusterError, Unavailable
from tests.support.http import HttpClient
from tests.support.ports import free_port
from tests.support.waiting import NEVER_S, PATIENCE_S
from tests.system.handlers import shapes

WITHOUT_NAME = ("REQ", "call", "map", "POST /")


class Shape(NamedTuple):
    handler: object
    arguments: tuple
    differences: dict = {}  # noqa: RUF012
    """By way of calling: another value than that of a direct call, or the advice of an error."""
    method: str = ""

    @property
    def name(self):
        return self.method or self.handler.__name__

    @property
    def payload(self):
        return self.arguments[0] if len(self.arguments) == 1 else [*self.arguments]

    def direct_value(self):
        target = self.handler() if inspect.isclass(self.handler) else self.handler
        if hasattr(target, "batch"):
            return target.batch([self.payload])[0]
        result = (getattr(target, self.method) if self.method else target)(*self.arguments)
        if inspect.iscoroutine(result):
            return asyncio.run(result)
        return [*result] if inspect.isgenerator(result) else result


class Advice(str):
    """A part of an error's text."""


# arguments.md lists this difference as "whole request".
WHOLE_REQUEST = dict.fromkeys([*WITHOUT_NAME, "POST /NAME"], [[5, 3], None])  # noqa: RUF024
NEEDS_NAME = dict.fromkeys(WITHOUT_NAME, Advice("route=")) | {"POST /": Advice("are: /predict")}
NEEDS_FUNCTION = {"call.NAME": Advice("client.function(")}
SHAPES = [
    Shape(shapes.plain, (5,)),
    Shape(shapes.optional, (5, 3), WHOLE_REQUEST),
    Shape(shapes.several, (5, 3)),
    Shape(shapes.bare, (), NEEDS_FUNCTION),
    Shape(shapes.bare_task, (), NEEDS_FUNCTION),
    Shape(shapes.validated, (5, 3)),
    Shape(shapes.awaited, (5,)),
    Shape(shapes.chunks, (3,)),
    Shape(shapes.Called, (5,)),
    Shape(shapes.Batched, (5,)),
    Shape(shapes.OneMethod, (5,), method="predict"),
    Shape(shapes.OneAsyncMethod, (5, 3), method="predict"),
    Shape(shapes.OneGenerator, (3,), method="predict"),
    Shape(shapes.OneBareTask, (), NEEDS_FUNCTION, method="predict"),
    Shape(shapes.TwoMethods, (5,), NEEDS_NAME, method="predict"),
]


def over_req(address, payload):
    with zmq.Context() as context, context.socket(zmq.REQ) as socket:
        socket.linger, socket.rcvtimeo = 0, int(PATIENCE_S * 1000)
        socket.connect(address)
        socket.send(msgpack.packb(payload))
        reply = msgpack.unpackb(socket.recv())
    return reply["body"] if reply["status"] == 200 else Advice(reply["error"])


def over_http(http, path, payload):
    response = http.post(path, payload)
    return response.json if response.status == 200 else Advice(response.json["error"])


def from_python(cluster, shape):
    ways = {
        "call": lambda: cluster.call(shape.payload),
        "call.NAME": lambda: getattr(cluster.call, shape.name)(*shape.arguments),
        "function": lambda: cluster.function(shape.name)(*shape.arguments),
        "map": lambda: next(cluster.map([shape.payload])),
    }
    found = {}
    for way, call in ways.items():
        try:
            found[way] = call()
        except (ClusterError, TypeError) as error:
            found[way] = Advice(error)
    return found


def assert_expected(shape, found):
    for way, value in found.items():
        expected = shape.differences.get(way, shape.direct_value())
        assert type(value) is type(expected), (way, value)
        assert expected in value if type(value) is Advice else value == expected, (way, value)


@pytest.mark.parametrize("shape", SHAPES, ids=lambda shape: shape.handler.__name__)
def test_each_way_gives_the_value_of_a_direct_call_or_names_the_fix(shape):
    with Cluster(shape.handler, workers=0) as cluster:
        assert_expected(shape, from_python(cluster, shape))
    http = HttpClient(free_port())
    with Cluster(shape.handler, workers=1, http=http.host, try_timeout=NEVER_S) as cluster:
        found = from_python(cluster, shape)
        found["REQ"] = over_req(cluster.address, shape.payload)
        found["POST /"] = over_http(http, "/", shape.payload)
        found["POST /NAME"] = over_http(http, f"/{shape.name}", shape.payload)
    assert_expected(shape, found)


@pytest.mark.gate_takes_each_value
@pytest.mark.parametrize(
    "options",
    [{"concurrency": 2}, {"preload": True}, {"batch_max": 8}],
    ids=lambda options: next(iter(options)),
)
def test_the_only_method_gets_chunks_batches_and_streams_without_a_route(options):
    with Cluster(shapes.OneMethod, workers=1, try_timeout=NEVER_S, **options) as cluster:
        assert [*cluster.map(range(50))] == [*range(0, 100, 2)]
        assert [*cluster.map(range(50), chunksize=7)] == [*range(0, 100, 2)]
    with Cluster(shapes.OneGenerator, workers=1, try_timeout=NEVER_S, **options) as cluster:
        assert [*cluster.stream(3)] == [0, 1, 2]


@pytest.mark.short_limit
def test_the_only_method_keeps_the_options_of_its_task_without_a_route():
    http = HttpClient(free_port())
    with Cluster(shapes.OneLimitedTask, workers=2, http=http.host, try_timeout=NEVER_S) as cluster:
        for path in ("/", "/predict"):
            response = http.post(f"{path}?times=2", {"text": "a"})
            assert response.body == b"aa in attempt 1"
            assert response.headers["content-type"].startswith("text/csv")
        with pytest.raises(Unavailable) as error:
            cluster.call({"text": "a", "hangs": True})
        assert [one.why for one in error.value.reply.tried].count("timeout") == 1


def test_the_only_method_of_an_overflow_pool_gets_no_request_without_a_route():
    pools = [{"handler": "workers.demo:slow", "overflow": "OneMethod"}, shapes.OneMethod]
    with Cluster(pools, workers=1, try_timeout=NEVER_S) as cluster:
        assert cluster.function("predict")(1) == 2
        assert [one["slept_s"] for one in cluster.map([0.1] * 4)] == [0.1] * 4


def test_the_advice_for_an_argument_too_many_works():
    with Cluster(shapes.bare, workers=0) as cluster:
        assert "send an empty map" in cluster.send(5).error
        assert cluster.call({}) == "bare"


@pytest.mark.parametrize("concurrency", [1, 2])
def test_a_forgotten_await_is_named(concurrency):
    with Cluster(shapes.forgetful, workers=1, concurrency=concurrency) as cluster:
        assert "write await before awaited(…)" in cluster.send(1).error
