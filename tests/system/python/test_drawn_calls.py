"""Through Python, a plain socket and HTTP, a drawn call gives the direct call's result or an error.

The functions are the methods of two generated classes, with and without ``@task``, so that one
cluster serves them all. Each returns the ``repr`` of its arguments.
"""

import http.client
import json
from contextlib import closing
from importlib import import_module
from random import Random
from typing import Any, NamedTuple
from urllib.parse import urlencode

import msgpack
import pytest
import zmq

from balancer import BadRequest, Cluster
from tests.support.ports import free_port
from tests.support.waiting import PATIENCE_S

pytestmark = [pytest.mark.needs("httptools"), pytest.mark.needs("pydantic")]

SEEDS = range(80)
REFUSED = "refused"
NAMES = ["request", "text", "key", "id", "dry_run", "size"]
VALUES = {
    "int": [0, -7],
    "float": [0.5, -1.5],
    "bool": [True, False],
    "str": ["007", "false", "a&b=c 猫"],
    "list[int]": [[1], [2, 3]],
    "dict": [{"x": 1}],
}


class Parameter(NamedTuple):
    name: str
    kind: str
    is_annotated: bool
    is_required: bool
    value: Any

    @property
    def source(self):
        annotation = f": {self.kind}" if self.is_annotated else ""
        return self.name + annotation + ("" if self.is_required else " = None")


class Function(NamedTuple):
    name: str
    parameters: list[Parameter]
    options: dict[str, bool] | None
    """The options of ``@task``, or None for a function without it."""

    @property
    def source(self):
        decorator = "" if self.options is None else f"    @task(**{self.options})\n"
        names = ", ".join(one.name for one in self.parameters)
        head = f"def {self.name}(self, {', '.join(one.source for one in self.parameters)})"
        return f"{decorator}    {head}: return repr([{names}])\n"

    @property
    def unpack(self):
        return (self.options or {}).get("unpack")

    @property
    def is_unpacked(self):
        return bool(self.unpack) or sum(one.is_required for one in self.parameters) > 1

    @property
    def takes_names(self):
        first, *further = self.parameters
        is_open = self.options is not None and self.unpack is None and bool(further)
        return self.is_unpacked or (is_open and first.is_annotated and first.kind != "dict")

    @property
    def asks_for_whole_map(self):
        first, *further = self.parameters
        says_so = self.unpack is False or (first.is_annotated and first.kind == "dict")
        return not self.is_unpacked and (says_so or not further)


def draw_function(seed):
    dice = Random(seed)
    names = dice.sample(NAMES, dice.randint(1, 3))
    required = min(dice.choice([0, 1, 1, 1, 2]), len(names))
    parameters = []
    for place, name in enumerate(names):
        kind = dice.choice([*VALUES])
        value = dice.choice(VALUES[kind])
        parameters.append(Parameter(name, kind, dice.random() < 0.75, place < required, value))
    if required < 2 and dice.random() < 0.3:
        return Function(f"f{seed}", parameters, None)
    options = dice.choice([{}, {}, {}, {"unpack": True}, {"unpack": required > 1}])
    validates = any(one.is_annotated for one in parameters) and dice.random() < 0.3
    return Function(f"f{seed}", parameters, options | {"validate": validates})


class Callers:
    """The ways to call a cluster. Each returns the result, or REFUSED for the status 400."""

    def __init__(self, cluster, socket, connection, direct):
        self.cluster, self.direct = cluster, direct
        self._socket, self._connection = socket, connection

    def python(self, call, /, *arguments, **keywords):
        try:
            return call(*arguments, **keywords)
        except BadRequest, TypeError:
            return REFUSED

    def socket(self, name, payload):
        self._socket.send_multipart([msgpack.packb({"route": name}), msgpack.packb(payload)])
        reply = msgpack.unpackb(self._socket.recv_multipart()[-1])
        assert reply["status"] in (200, 400), reply
        return reply["body"] if reply["status"] == 200 else REFUSED

    def post(self, name, body, content_type, query=None):
        path = f"/{name}?{as_form(query)}" if query else f"/{name}"
        self._connection.request("POST", path, body, {"Content-Type": content_type})
        response = self._connection.getresponse()
        text = response.read()
        assert response.status in (200, 400), text
        return json.loads(text) if response.status == 200 else REFUSED

    def json(self, name, payload, query=None):
        return self.post(name, json.dumps(payload), "application/json", query)

    def with_payload(self, name, payload):
        """Yield the answers to one payload, sent in each way."""
        yield self.python(getattr(self.cluster.call, name), payload)
        yield self.socket(name, payload)
        yield self.json(name, payload)


def as_form(fields):
    return urlencode(fields, doseq=True)


@pytest.fixture(scope="module")
def callers(tmp_path_factory):
    folder, port = tmp_path_factory.mktemp("drawn"), free_port()
    functions = [*map(draw_function, SEEDS)]
    marked = "".join(one.source for one in functions if one.options is not None)
    others = "".join(one.source for one in functions if one.options is None)
    source = f"class Marked:\n{marked}class Others:\n{others}class Jobs(Marked, Others): ...\n"
    (folder / "drawn_jobs.py").write_text(f"from balancer import task\n{source}")
    handlers = ["drawn_jobs:Marked", "drawn_jobs:Others"]
    with pytest.MonkeyPatch.context() as patch:
        patch.syspath_prepend(folder)
        with (
            Cluster(handlers, workers=1, http=f"127.0.0.1:{port}") as cluster,
            zmq.Context() as context,
            context.socket(zmq.REQ) as socket,
            closing(http.client.HTTPConnection("127.0.0.1", port, PATIENCE_S)) as connection,
        ):
            socket.linger, socket.rcvtimeo = 0, int(PATIENCE_S * 1000)
            socket.connect(cluster.address)
            yield Callers(cluster, socket, connection, import_module("drawn_jobs").Jobs())


def calls_of(function, given, callers):
    """Yield each way to pass these arguments, its answer, and whether the rules promise a
    result."""
    name, first = function.name, given[0]
    values, by_name = [one.value for one in given], {one.name: one.value for one in given}
    exact, named = callers.cluster.function(name), getattr(callers.cluster.call, name)
    for cut in range(len(given) + 1):
        arguments, keywords = values[:cut], {one.name: one.value for one in given[cut:]}
        is_sure = function.unpack is not False or (cut == 1 and not keywords)
        yield "function", callers.python(exact, *arguments, **keywords), is_sure
        if keywords:
            yield "keywords", callers.python(named, *arguments, **keywords), False
    if len(given) > 1:
        yield "several", callers.python(named, *values), function.unpack is not False

    if function.is_unpacked:
        yield from (("list", one, True) for one in callers.with_payload(name, values))
    elif len(given) == 1:
        yield from (("value", one, True) for one in callers.with_payload(name, first.value))
    if not function.asks_for_whole_map:
        for answer in callers.with_payload(name, by_name):
            yield "map", answer, function.takes_names

    # Only an annotation says what a text stands for, because the defaults are None.
    if all(one.kind == "str" or (one.is_annotated and one.kind != "dict") for one in given):
        is_sure = function.takes_names or len(given) == 1
        yield "query", callers.post(name, "", "", by_name), is_sure
        further = {one.name: one.value for one in given[1:]}
        body = {first.name: first.value} if function.takes_names else first.value
        yield "body and query", callers.json(name, body, further), is_sure
        if not function.asks_for_whole_map:
            form = callers.post(name, as_form(by_name), "application/x-www-form-urlencoded")
            yield "form", form, function.takes_names


@pytest.mark.parametrize("seed", SEEDS)
def test_a_call_gives_the_result_of_the_direct_call_or_an_error(callers, seed):
    function = draw_function(seed)
    required = sum(one.is_required for one in function.parameters)
    for count in range(max(required, 1), len(function.parameters) + 1):
        given = function.parameters[:count]
        direct = getattr(callers.direct, function.name)(*[one.value for one in given])
        answers = [*calls_of(function, given, callers)]
        wrong = [(way, answer) for way, answer, _ in answers if answer not in (direct, REFUSED)]
        assert not wrong, f"the direct call gives {direct}\n{function.source}"
        refused = [way for way, answer, is_sure in answers if is_sure and answer == REFUSED]
        assert not refused, f"the direct call gives {direct}\n{function.source}"


@pytest.mark.parametrize("seed", SEEDS)
def test_an_argument_that_the_direct_call_refuses_is_refused(callers, seed):
    function = draw_function(seed)
    name, values = function.name, [one.value for one in function.parameters]
    assert callers.python(getattr(callers.cluster.call, name), *values, 1) == REFUSED
    assert callers.python(callers.cluster.function(name), *values, dryrun=True) == REFUSED
    if function.takes_names:
        by_name = {one.name: one.value for one in function.parameters}
        assert {*callers.with_payload(name, by_name | {"dryrun": True})} == {REFUSED}
    if function.unpack is not False:
        body = values if function.is_unpacked else values[0]
        assert callers.json(name, body, {"dryrun": "true"}) == REFUSED
