"""A generator that is called without a stream gives the list of its chunks, up to ``max_body``."""

from datetime import date

import pytest

from balancer import Client, HandlerError
from tests.support.cluster import LONG_TIMEOUTS
from tests.support.web.gateway import gateway

GENERATORS = "tests.system.handlers.generators"
OPTIONS = ("-w", "1", "--max-body", "1000000", *LONG_TIMEOUTS)
TOO_LARGE = r"result of 13 chunks is above max_body \(1000000 bytes\).*read it as a stream"


@pytest.fixture(scope="module", params=[(), ("--concurrency", "2")], ids=["plain", "lanes"])
def api(request):
    with gateway(GENERATORS, *OPTIONS, *request.param, workers=1) as one:
        yield one


@pytest.fixture
def client(api):
    with Client(api.cluster.address) as one:
        yield one


@pytest.mark.parametrize("name", ["steps", "async_steps"])
def test_each_chunk_is_what_it_was_when_it_was_yielded(api, client, name):
    answers = [
        (client.call(3, route=name), date(2024, 5, 17)),
        (api.post(f"/{name}", 3).json, "2024-05-17"),
    ]
    for chunks, day in answers:
        found = [(chunk["step"], chunk["day"], {*chunk["sums"]}) for chunk in chunks]
        assert found == [(step, day, {step}) for step in (1, 2, 3)]
    assert client.call(0, route=name) == api.post(f"/{name}", 0).json == []


@pytest.mark.parametrize("name", ["endless", "async_endless"])
def test_the_generator_is_closed_at_max_body_and_the_error_says_so(api, client, name, tmp_path):
    with pytest.raises(HandlerError, match=TOO_LARGE):
        client.call(str(tmp_path / "python"), route=name)
    answer = api.post(f"/{name}", str(tmp_path / "http"))
    assert answer.status == 500
    assert "above max_body" in answer.json["error"]
    assert {path.name for path in tmp_path.iterdir()} == {"python", "http"}


def test_the_error_names_the_chunk_that_cannot_be_sent(client, tmp_path):
    with pytest.raises(HandlerError, match=r"at \[1\]\.lock"):
        client.call(str(tmp_path / "closed"), route="unsendable")
    assert (tmp_path / "closed").exists()
