"""For a worker of the user's own, the balancer decodes the body of an HTTP call."""

import sys

import httpx
import pytest

from tests.support.cluster import LONG_TIMEOUTS
from tests.support.ports import free_address
from tests.support.processes import running
from tests.support.waiting import PATIENCE_S
from tests.support.web.gateway import gateway

WORKER = """
import sys, msgpack, zmq
socket = zmq.Context().socket(zmq.REP)
socket.bind(sys.argv[1])
while True:
    socket.send(msgpack.packb(repr(msgpack.unpackb(socket.recv()))))
"""
FILE = b"\x00\xff"


@pytest.fixture(scope="module")
def http(tmp_path_factory):
    address, config = free_address(), tmp_path_factory.mktemp("own") / "pools.toml"
    config.write_text(f'[[pool]]\nname = "own"\nendpoints = ["{address}"]')
    with (
        running([sys.executable, "-c", WORKER, address]),
        gateway("--config", str(config), *LONG_TIMEOUTS, workers=1) as api,
        httpx.Client(base_url=f"http://{api.host}", trust_env=False, timeout=PATIENCE_S) as http,
    ):
        yield http


@pytest.mark.parametrize(
    ("sent", "payload"),
    [
        ({"json": {"a": [1, None]}}, {"a": [1, None]}),
        ({"json": 1, "params": {"utm_source": "a"}}, 1),
        ({"content": FILE, "headers": {"Content-Type": "image/png"}}, FILE),
        ({"files": {"file": FILE}}, FILE),
        ({"data": {"name": "007", "tag": ["a", "b"]}}, {"name": "007", "tag": ["a", "b"]}),
        ({"data": {"width": "5"}, "files": {"file": FILE}}, {"width": "5", "file": FILE}),
    ],
)
def test_it_gets_json_files_and_forms_as_plain_values(http, sent, payload):
    assert http.post("/own", **sent).json() == repr(payload)


def test_a_query_and_broken_json_are_refused_before_it_runs(http):
    query = http.post("/own?copies=5", json=1)
    assert (query.status_code, query.json()["may_have_run"]) == (503, False)
    assert "send the arguments as JSON" in query.json()["error"]
    broken = http.post("/own", content=b"{", headers={"Content-Type": "application/json"})
    assert (broken.status_code, broken.json()["may_have_run"]) == (400, False)
    assert http.post("/own", json=1).json() == "1"
