"""A function chooses the media type of its answer, and the status of a BadRequest."""

import json
from collections.abc import Iterator

import pytest

from balancer import BadRequest, Cluster, task
from tests.support.cluster import LONG_TIMEOUTS
from tests.support.web.gateway import Gateway, gateway

HANDLERS = "tests.system.http.response_handlers"


@pytest.fixture(scope="module")
def api() -> Iterator[Gateway]:
    with gateway(
        f"{HANDLERS}:Shop", f"{HANDLERS}:page", "-w", "1", "--no-hide-errors", *LONG_TIMEOUTS
    ) as running:
        yield running


@pytest.mark.parametrize(
    ("path", "value", "media_type", "body"),
    [
        ("/picture", 0, "image/png", b"\x89PNG"),
        ("/page", "<p>", "text/html; charset=utf-8", b"<p>"),
        ("/table", "é,1", "text/csv; charset=utf-8", b"\xc3\xa9,1"),
        ("/old_table", "é,1", "text/csv; charset=latin-1", b"\xe9,1"),
        ("/table", [1], "application/json", b"[1]\n"),
        ("/place", [1], "application/geo+json", b"[1]\n"),
        ("/plain", "a", "application/json", b'"a"\n'),
    ],
)
def test_an_answer_has_its_functions_media_type(
    api: Gateway, path: str, value: object, media_type: str, body: bytes
) -> None:
    answer = api.post(path, value)
    assert (answer.status, answer.headers["content-type"], answer.body) == (200, media_type, body)


def test_a_text_outside_its_charset_is_an_error(api: Gateway) -> None:
    answer = api.post("/old_table", "€")
    assert (answer.status, "use UTF-8" in answer.text) == (500, True)


def test_the_openapi_document_names_the_media_type(api: Gateway) -> None:
    operation = json.loads(api.get("/openapi.json").body)["paths"]["/picture"]["post"]
    assert [*operation["responses"]["200"]["content"]] == ["image/png"]


@pytest.mark.parametrize("media_type", ["png", "", "image/*", "a/b\n", "a/b;\r\nc: d", b"a/b"])
def test_a_wrong_media_type_is_refused(media_type: str) -> None:
    with pytest.raises((TypeError, ValueError), match="such as 'image/png'"):
        task(media_type=media_type)


@pytest.mark.gate_takes_each_value
@pytest.mark.parametrize("accept", ["*/*", "text/event-stream"])
@pytest.mark.parametrize("status", [400, 401, 413, 404, 499])
def test_a_bad_request_has_its_status(api: Gateway, status: int, accept: str) -> None:
    answer = api.post("/refuse", status, Accept=accept)
    assert (answer.status, json.loads(answer.body)["error"]) == (status, "no such picture")
    assert "max-body" not in api.cluster.log()


@pytest.mark.parametrize("status", [200, 500, "404", 404.0, True])
def test_a_status_must_be_a_4xx(api: Gateway, status: object) -> None:
    answer = api.post("/refuse", status)
    assert (answer.status, "from 400 to 499" in answer.text) == (500, True)


def test_only_the_keyword_sets_the_status(api: Gateway) -> None:
    assert api.post("/cancel", 404).status == 400


def test_a_status_does_not_change_which_requests_use_up_their_key(api: Gateway) -> None:
    calls = [("/greet", "Ann")] * 2 + [("/refuse", 404)] * 2
    statuses = [api.post(*call, **{"Idempotency-Key": "a"}).status for call in calls]
    assert statuses == [410, 410, 404, 409]


def test_a_python_client_gets_a_400() -> None:
    with Cluster(f"{HANDLERS}:Shop", workers=0) as cluster, pytest.raises(BadRequest) as raised:
        cluster.call.refuse(404)
    assert raised.value.status == 400
