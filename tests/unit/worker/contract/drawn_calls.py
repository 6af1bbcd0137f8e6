"""Draw functions as people write them, and every way to send them their arguments."""

import json
from collections.abc import Callable
from functools import lru_cache
from typing import Any, NamedTuple
from urllib.parse import urlencode

import numpy

from balancer.protocol.bodies.http_call import BINARY, URL_ENCODED
from tests.support.web.direct_requests import Served

ANNOTATED_VALUES = {
    "int": [0, -7, 2**63],
    "float": [0.0, -1.5, 1e300],
    "bool": [True, False],
    "bool | None": [True, False],
    "int | float": [3, 0.5],
    "Literal[1, 2]": [1, 2],
    "str": ["007", "false", "a&b=c+d %41", "猫"],
    "bytes": [b"\x89PNG\r\n", b"two words", b"12"],
    "bytes | None": [b"\x89PNG\r\n"],
    "list[str]": [["a"], ["1", "b"]],
    "list[int]": [[1], [1, 2]],
    "Sequence[float]": [[0.5, 1.5]],
    "tuple[int, int]": [(3, 4)],
    "list[list[int]]": [[[1], [2, 3]]],
    "list": [["a", "b"]],
    "dict": [{"x": 1}],
    "numpy.ndarray": [numpy.array([1.0, 2.0])],
}
PRELUDE = """
import numpy
def shown(value):
    is_list = isinstance(value, list | tuple)
    return [*map(shown, value)] if is_list else value
"""


_served = lru_cache(maxsize=2)(Served)


class Argument(NamedTuple):
    name: str
    annotation: str
    """Empty if the parameter has none."""
    default: str
    """The source of the default. Empty if the parameter is required."""
    value: Any

    @property
    def source(self):
        return ": ".join(filter(None, self[:2])) + (self.default and f" = {self.default}")


class Function(NamedTuple):
    parameters: list[Argument]
    unpack: bool | None
    validate: bool

    @property
    def source(self):
        options = f"unpack={self.unpack}, validate={self.validate or None}"
        names = ", ".join(one.name for one in self.parameters)
        head = f"def f({', '.join(one.source for one in self.parameters)})"
        return f"@task({options})\n{head}: return repr(shown([{names}]))"

    def serve(self):
        return _served(PRELUDE + self.source)


class Way(NamedTuple):
    """One request. ``send`` takes the served function, and for an upload also a media type."""

    kind: str
    in_body: list[Argument]
    in_query: list[Argument]
    send: Callable[..., str]


def draw_function(dice, annotated_share=0.65):
    names = dice.sample(["alpha", "beta", "größe", "request", "file"], dice.randint(1, 3))
    required = dice.randint(0, len(names))
    parameters = [
        _draw_argument(dice, name, n < required, annotated_share) for n, name in enumerate(names)
    ]
    validate = any(one.annotation for one in parameters) and dice.random() < 0.3
    unpack = dice.choice([None, None, True, False if required < 2 else None])
    return Function(parameters, unpack, validate)


def _draw_argument(dice, name, is_required, annotated_share):
    annotation = dice.choice([*ANNOTATED_VALUES])
    value = dice.choice(ANNOTATED_VALUES[annotation])
    like_value = {bool: "False", int: "1", float: "0.5", str: "'x'"}.get(type(value), "None")
    default = "" if is_required else dice.choice([like_value, like_value, "None"])
    return Argument(name, annotation if dice.random() < annotated_share else "", default, value)


def draw_arguments(dice, function):
    """Return the arguments of a call: the first parameter's, and those of all required ones."""
    required = sum(not one.default for one in function.parameters)
    return function.parameters[: dice.randint(max(1, required), len(function.parameters))]


def ways_to_send(given):
    """Yield each request that can carry these arguments."""
    values = [one.value for one in given]
    yield Way("call", given, [], lambda served: served.call(*values))
    yield Way("map", given, [], lambda served: served.call(_by_name(given)))
    if len(given) > 1:
        yield Way("list", given, [], lambda served: served.call(values))
    yield from ways_over_http(given)


def ways_over_http(given):
    for cut in range(len(given) + 1):
        for in_body, in_query in (given[:cut], given[cut:]), (given[cut:], given[:cut]):
            if all(_is_text(one.value) for one in in_query):
                yield from _over_http(in_body, in_query, given[0])


def _over_http(in_body, in_query, first):
    query = urlencode(_parts(in_query))

    def way(kind, send):
        return Way(kind, in_body, in_query, send)

    if not in_body:
        yield way("query", lambda served: served.post(b"", "", query))
        return
    values = [one.value for one in in_body]
    if all(_is_text(one) or type(one) is bytes for one in values):
        yield way("multipart", lambda served: served.multipart(_parts(in_body), query))
    if all(map(_is_text, values)):
        yield way("url", lambda served: served.url_encoded(_parts(in_body), query))
    if not any(isinstance(one, bytes | numpy.ndarray) for one in values):
        yield way("map", lambda served: served.json(_by_name(in_body), query))
    if [*map(type, values)] == [bytes] and (in_body == [first] or "bytes" in in_body[0].annotation):
        yield way("file", lambda served: served.multipart([("upload", values[0])], query))
        for usual in BINARY, URL_ENCODED, "":
            yield way("upload", lambda served, kind=usual: served.post(values[0], kind, query))


def _by_name(arguments):
    return {one.name: one.value for one in arguments}


def _is_text(value):
    """Return True if fields of a form can express the value."""
    items = value if isinstance(value, list | tuple) else [value]
    return all(isinstance(one, str | int | float) for one in items)


def _parts(arguments):
    return [
        (one.name, item if isinstance(item, str | bytes) else json.dumps(item))
        for one in arguments
        for item in (one.value if isinstance(one.value, list | tuple) else [one.value])
    ]
