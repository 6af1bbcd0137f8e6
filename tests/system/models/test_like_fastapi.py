"""``validate=True`` accepts and refuses the same requests as FastAPI, with the same values."""

import asyncio
import json
from collections import Counter
from random import Random

import pytest
from fastapi import FastAPI
from httpx import ASGITransport, AsyncClient

from tests.support.cluster import LaunchedCluster
from tests.support.handlers.validated import MODELS
from tests.support.load import http_sender
from tests.support.ports import free_port

REQUESTS = 300
QUERY = {"text": "shoes", "topK": 3, "language": "german"}
UUID = "12345678-1234-5678-1234-567812345678"
VALID = {
    "query": QUERY,
    "order": {"id": UUID, "due": "2024-05-17", "price": "1.50", "queries": [QUERY]},
    "home": {"pet": {"kind": "cat", "lives": 3}, "rooms": {"hall": [1, True]}},
    "tree": {"name": " oak", "children": [{"name": "twig", "children": []}]},
    "point": {"x": 1.5, "y": 2},
}
OTHERS = [None, True, 0, 1, -1, 78, 2.0, 2.5, 86400, "", " ", "3", "yes", "dog", "english"]
OTHERS += ["far too long", "2024-02-30", UUID.replace("-", ""), [], [1, 0], {}, QUERY]


def changed(value, dice):
    """Return the value with some parts replaced, removed, renamed or repeated."""
    if dice.random() < 0.12:
        return dice.choice(OTHERS)
    if isinstance(value, list):
        return [changed(one, dice) for one in value * dice.choice([1, 1, 1, 1, 0, 3])]
    if isinstance(value, dict):
        names = [name for name in value if dice.random() > 0.08]
        return {dice.choices([n, "top_k"], [20, 1])[0]: changed(value[n], dice) for n in names}
    return value


async def answers_of_fastapi(model, requests):
    async def endpoint(request):
        return repr(request)

    endpoint.__annotations__ = {"request": model}
    app = FastAPI()
    app.post("/")(endpoint)
    headers = {"Content-Type": "application/json"}
    async with AsyncClient(transport=ASGITransport(app), base_url="http://localhost") as client:
        return [
            await client.post("/", content=json.dumps(one), headers=headers) for one in requests
        ]


@pytest.fixture(scope="module")
def post():
    port = free_port()
    arguments = (
        "tests.support.handlers.validated:Models",
        "-w",
        "1",
        "--http",
        f"127.0.0.1:{port}",
    )
    with LaunchedCluster(*arguments), http_sender(port) as post:
        yield post


@pytest.mark.parametrize("name", MODELS)
def test_generated_requests_get_the_answers_of_fastapi(post, name):
    dice = Random(name)
    requests = [changed(VALID[name], dice) for _ in range(REQUESTS)]
    expected = asyncio.run(answers_of_fastapi(MODELS[name], requests))
    for request, theirs in zip(requests, expected, strict=True):
        ours = post(f"/{name}", request)
        if theirs.status_code == 200:
            assert (ours.status, ours.json) == (200, theirs.json()), request
        else:
            assert (theirs.status_code, ours.status) == (422, 400), request
            field = ".".join(map(str, ["request", *theirs.json()["detail"][0]["loc"][1:]]))
            # Validation ends at the first bad item, which may be inside the field.
            assert ours.json["error"].startswith((f"{field}: ", f"{field}.")), request
    assert min(Counter(one.status_code == 200 for one in expected)[b] for b in (True, False)) > 20
