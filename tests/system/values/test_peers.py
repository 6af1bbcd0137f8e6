"""Our clients and workers get the types of a value, and all other peers its plain form."""

import asyncio
import json
import subprocess
import sys

import msgpack
import numpy
import pytest
import zmq

from balancer import AsyncClient, Cluster
from balancer.errors import HandlerError
from tests.support.processes import PROJECT, running
from tests.support.values.samples import PLAIN, TYPED, Doubler, Values
from tests.support.waiting import PATIENCE_S
from tests.support.web.gateway import gateway

PATIENT = {"timeout": PATIENCE_S, "deadline": 2 * PATIENCE_S, "try_timeout": PATIENCE_S}


@pytest.fixture(scope="module")
def cluster():
    with Cluster(Values, workers=1, **PATIENT) as cluster:
        yield cluster


@pytest.fixture
def context():
    context = zmq.Context()
    context.rcvtimeo = int(PATIENCE_S * 1000)
    yield context
    context.destroy(0)


def output_of(*arguments):
    command = [sys.executable, "-m", *arguments]
    return subprocess.check_output(command, cwd=PROJECT, text=True)


def check_calls(client):
    assert client.call.show(TYPED) == repr(TYPED)
    assert repr(client.submit(TYPED, route="echo", once=True).result()) == repr(TYPED)
    assert repr(list(client.map.echo(TYPED))) == repr(TYPED)
    assert repr(list(client.stream.each(TYPED))) == repr(TYPED)
    large = numpy.arange(300_000.0)
    numpy.testing.assert_array_equal(client.call.echo(large), large, strict=True)
    with pytest.raises(HandlerError, match=r"at rows\[1\].part: .* module; .*register_type"):
        client.call.broken("module")


def test_every_kind_of_call_keeps_types(cluster):
    check_calls(cluster)


def test_types_are_kept_with_handlers_in_this_process():
    with Cluster(Values, workers=0, **PATIENT) as cluster:
        check_calls(cluster)


def test_types_are_kept_with_our_worker_at_an_endpoint(tmp_path):
    address = f"ipc://{tmp_path}/w"
    command = [
        sys.executable,
        "-m",
        "balancer.worker",
        "tests.support.values.samples:Values",
        "--bind",
        address,
    ]
    pool = {"name": "own", "endpoints": [address], "routes": ["*"]}
    with running(command), Cluster(pool, **PATIENT) as cluster:
        check_calls(cluster)


def test_types_are_kept_with_an_async_client(cluster):
    async def ask():
        async with AsyncClient(cluster.address, timeout=PATIENCE_S) as client:
            return await client.call.echo(TYPED), [one async for one in client.stream.each(TYPED)]

    assert repr(asyncio.run(ask())) == repr((TYPED, TYPED))


def test_a_batch_may_return_an_array():
    rows = numpy.arange(200, dtype="f4").reshape(100, 2)
    with Cluster(Doubler, workers=1, **PATIENT) as cluster:
        results = numpy.stack(list(cluster.map(rows)))
    numpy.testing.assert_array_equal(results, rows * 2, strict=True)


@pytest.mark.parametrize("program", ["own_types", "tuples"])
def test_a_script_gets_its_own_types(program):
    assert set(output_of(f"tests.system.values.{program}").split()) == {"True"}


def test_a_plain_client_gets_plain_msgpack_and_is_told_to_send_it(cluster, context):
    with context.socket(zmq.REQ) as client:
        client.connect(cluster.address)
        header = msgpack.packb({"route": "each"})
        client.send_multipart([header, msgpack.packb(None)])
        assert msgpack.unpackb(client.recv(), max_ext_len=0)["body"] == PLAIN
        client.send_multipart([header, b"hello"])
        assert "msgpack.packb(value)" in msgpack.unpackb(client.recv())["error"]


def test_a_plain_worker_gets_plain_msgpack(context):
    with context.socket(zmq.REP) as worker:
        address = f"tcp://127.0.0.1:{worker.bind_to_random_port('tcp://127.0.0.1')}"
        with Cluster({"name": "plain", "endpoints": [address]}, **PATIENT) as cluster:
            for count in (1, 300):
                future = cluster.submit(TYPED * count)
                (payload,) = worker.recv_multipart()
                worker.send(payload)
                assert future.result() == msgpack.unpackb(payload) == PLAIN * count


def test_the_command_line_prints_plain_forms(cluster):
    command = ("balancer.client", "--connect", cluster.address, "--json", "-v", "--route")
    assert json.loads(output_of(*command, "each", "null"))["body"] == PLAIN
    assert '[1.0,"nan"]' in output_of(*command, "broken", '"nan"')


def test_http_has_plain_forms_or_names_the_place():
    with gateway("tests.support.values.samples:Values", "-w", "1", workers=1) as api:
        assert api.post("/each", None).json == PLAIN
        lines = api.post("/each", None, Accept="application/x-ndjson").body.splitlines()
        assert list(map(json.loads, lines)) == PLAIN
        error = api.post("/broken", "nan").json["error"]
        assert "at rows[1].part[1]: JSON cannot represent nan" in error
        error = api.post("/broken", "key").json["error"]
        assert "at rows[1].part: JSON cannot represent the key" in error
