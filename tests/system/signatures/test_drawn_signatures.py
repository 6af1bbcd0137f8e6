"""A function gets values of its annotated types, or its caller gets a 400.

The signatures and the requests are drawn from a seed. Only public interfaces are used.
"""

from random import Random
from urllib.parse import urlencode

import pytest

from tests.support.clients import plain_client
from tests.support.cluster import LONG_TIMEOUTS
from tests.support.processes import PROJECT, python_path
from tests.support.web.gateway import gateway
from tests.system.signatures.drawing import (
    WAYS,
    draw_functions,
    draw_right,
    draw_wrong,
    fields_of,
    module_of,
)

SEED = 1
FUNCTIONS = draw_functions(Random(SEED), rounds=5)
POOL = '[[pool]]\nhandler = "drawn:{}"\nworkers = 1\nroutes = {}\n'
FORM = "application/x-www-form-urlencoded"


@pytest.fixture(scope="module")
def ask(tmp_path_factory):
    """Yield a function that sends a request in one of the ways, and returns status and body."""
    folder = tmp_path_factory.mktemp("drawn")
    owners = sorted({one.owner for one in FUNCTIONS})
    pools = [POOL.format(o, [one.name for one in FUNCTIONS if one.owner == o]) for o in owners]
    (folder / "drawn.py").write_text(module_of(FUNCTIONS), encoding="utf-8")
    (folder / "pools.toml").write_text("".join(pools))
    options = {"workers": len(pools), "cwd": folder, "env": {"PYTHONPATH": python_path(PROJECT)}}

    def ask(function, way, request):
        if way == "socket":
            reply = client.ask(request, route=function.name)
            return reply["status"], reply.get("body", reply.get("error"))
        if way == "json":
            answer = api.post(f"/{function.name}", request, content_type="application/json")
        elif way == "form":
            body = urlencode(fields_of(request)).encode()
            answer = api.post(f"/{function.name}", body, content_type=FORM)
        else:
            answer = api.post(f"/{function.name}?{urlencode(fields_of(request))}", b"")
        return answer.status, answer.json

    with (
        gateway("--config", "pools.toml", *LONG_TIMEOUTS, **options) as api,
        plain_client(api.cluster.address) as client,
    ):
        yield ask


@pytest.mark.parametrize("way", WAYS)
def test_a_right_request_arrives_with_its_values(ask, way):
    random, faults = Random(f"{SEED} {way}"), []
    for function in FUNCTIONS * 3:
        request, values = draw_right(random, function, way)
        answer = ask(function, way, request)
        if answer != (200, {"fit": [True] * len(values), "values": values}):
            faults.append(f"{function} with {request!r}: {answer}")
    assert not faults, "\n".join(dict.fromkeys(faults))


@pytest.mark.parametrize("way", WAYS)
def test_any_other_request_is_converted_or_refused(ask, way):
    random, faults, statuses = Random(f"{SEED} {way}"), [], set()
    for function in FUNCTIONS * 5:
        request = draw_wrong(random, function, way)
        status, body = ask(function, way, request)
        statuses.add(status)
        if status != 400 and not (status == 200 and all(body["fit"])):
            faults.append(f"{function} with {request!r}: {status} {body}")
    assert not faults, "\n".join(dict.fromkeys(faults))
    assert statuses == {200, 400}
