"""Only a Python caller gets the fields that a result's annotation does not declare."""

import json

import pytest

from balancer import Client
from tests.support.clients import plain_client
from tests.support.cluster import LONG_TIMEOUTS
from tests.support.waiting import PATIENCE_S
from tests.support.web.gateway import gateway

pytestmark = pytest.mark.parametrize("name", ["user", "guest"], ids=["model", "dataclass"])
DECLARED = {"name": "Ada"}


@pytest.fixture(scope="module")
def api():
    with gateway("tests.system.signatures.jobs", "-w", "1", *LONG_TIMEOUTS, workers=1) as api:
        yield api


def test_http_gets_only_the_declared_fields(api, name):
    assert api.post(f"/{name}", "Ada").json == DECLARED
    assert api.post(f"/{name}s", "Ada").json == [DECLARED]
    with api.stream(f"/{name}s", "Ada") as lines:
        assert [*map(json.loads, lines)] == [DECLARED]


def test_a_plain_socket_gets_only_the_declared_fields(api, name):
    with plain_client(api.cluster.address) as client:
        assert client.ask("Ada", route=name)["body"] == DECLARED
        assert client.ask("Ada", route=f"{name}s")["body"] == [DECLARED]
        chunk = client.ask("Ada", route=f"{name}s", hello=True, stream="one")
        assert (chunk["status"], chunk["body"]) == (206, DECLARED)
        assert client.ask(None, hello=True, next="one")["status"] == 204


def test_a_python_client_gets_every_field(api, name):
    whole = DECLARED | {"password": "secret"}
    with Client(api.cluster.address, timeout=PATIENCE_S) as client:
        assert client.call("Ada", route=name) == whole
        assert [*client.stream("Ada", route=f"{name}s")] == [whole]
