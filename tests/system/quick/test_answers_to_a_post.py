"""What a POST is answered: the handler's value, or an error that says what to do."""

import base64
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import pytest

from tests.support.cluster import LONG_TIMEOUTS, command_here
from tests.support.web.gateway import API, Gateway, gateway

pytestmark = pytest.mark.needs("httptools")


@pytest.fixture(scope="module")
def api() -> Iterator[Gateway]:
    with gateway(API, "-w", "2", "--max-body", "1MiB", "--strikes", "2", *LONG_TIMEOUTS) as running:
        yield running


@pytest.mark.parametrize(
    "value", [True, 0, -1.5, 2**64 - 1, "Grüße \U0001f680", [], {"a": [{"b": None}]}, "\x00"]
)
def test_json_comes_back_as_it_was(api: Gateway, value: Any) -> None:
    answer = api.post("/echo", value)
    assert (answer.status, answer.json) == (200, value)
    assert answer.headers["content-type"] == "application/json"
    assert answer.body.endswith(b"\n")


def test_the_fields_of_the_reply_are_headers(api: Gateway) -> None:
    answer = api.post("/crash_once", None, X_Request_Id="order-ü".encode().decode("latin-1"))
    assert (answer.status, answer.json) == (200, 2)
    assert answer.headers["x-attempts"] == "2"
    assert answer.headers["x-worker"].startswith("Api-")
    assert answer.headers["x-tried"].startswith("Api-")
    assert answer.headers["x-tried"].endswith(" died")
    assert answer.headers["x-request-id"].encode("latin-1").decode() == "order-ü"


@pytest.mark.parametrize(
    ("path", "body", "headers", "status"),
    [
        ("/echo", 1, {"Idempotency_Key": "Schlüssel", "X_Once": "True"}, 200),
        ("/chunks", 2, {"Accept": "text/event-stream"}, 200),
        ("/fail", "no", {}, 500),
        ("/echo", b"{", {}, 400),
        ("/echo", 1, {"X_Timeout": "soon"}, 400),
        ("/ecko", 1, {}, 404),
    ],
)
def test_every_response_repeats_the_request_id(api, path, body, headers, status):
    answer = api.post(path, body, X_Request_Id="José", **headers)
    assert (answer.status, answer.headers["x-request-id"]) == (status, "José")


def test_the_idempotency_key_stands_in_for_a_request_id(api):
    assert api.post("/echo", 1, Idempotency_Key="alone").headers["x-request-id"] == "alone"
    assert "x-request-id" not in api.post("/echo", 1).headers


@pytest.mark.parametrize(
    ("accept", "content_type"),
    [
        ("application/json, text/event-stream;q=0", "application/json"),
        ("Text/Event-Stream ; charset=utf-8; Q=0.000", "application/json"),
        ("text/*, application/x-ndjson-seq", "application/json"),
        ("application/json, text/event-stream", "text/event-stream; charset=utf-8"),
        (
            "*/*, application/x-ndjson;q=0.1, text/event-stream;q=.2",
            "text/event-stream; charset=utf-8",
        ),
        ("text/event-stream;q=0.9, application/x-ndjson", "application/x-ndjson"),
    ],
)
def test_the_weights_of_accept_choose_the_format(api, accept, content_type):
    assert api.post("/chunks", 1, Accept=accept).headers["content-type"] == content_type


@pytest.mark.parametrize("key", ["ann", "José"])
def test_a_key_finds_its_worker_again(api: Gateway, key: str) -> None:
    api.cluster.wait_for_workers(2)
    answers = [api.post("/echo", number, X_Key=key) for number in range(6)]
    assert {answer.headers["x-sticky"] for answer in answers} == {"hit"}
    assert len({answer.headers["x-worker"] for answer in answers}) == 1


# --- values that JSON lacks ---------------------------------------------------------------------


def test_bytes_are_the_body_itself(api: Gateway) -> None:
    answer = api.post("/picture", "GIF89a")
    assert (answer.status, answer.body) == (200, b"GIF89a")
    assert answer.headers["content-type"] == "application/octet-stream"


def test_bytes_within_a_value_are_base64(api: Gateway) -> None:
    answer = api.post("/thumbnails", ["a", "bc"])
    assert answer.json == {name: base64.b64encode(name.encode()).decode() for name in ("a", "bc")}


def test_a_body_of_bytes_reaches_the_handler_as_bytes(api: Gateway) -> None:
    answer = api.post("/type_of", b"\xff\x00", Content_Type="application/octet-stream")
    assert (answer.status, answer.json) == (200, "bytes")


def test_nan_is_an_error_that_says_so(api: Gateway) -> None:
    answer = api.post("/nothing", 1)
    assert (answer.status, answer.json["reason"]) == (500, "not_json")
    assert "cannot be written as JSON" in answer.json["error"]
    assert answer.json["may_have_run"] is True


# --- errors -------------------------------------------------------------------------------------


@pytest.mark.parametrize(
    ("body", "why"),
    [
        (b"", "the body is empty: send a JSON value"),
        (b"{", "not valid JSON: Expecting property name"),
        (b"size=640", "not valid JSON: Expecting value"),
        (b"[NaN]", "not valid JSON: JSON does not allow NaN"),
        (b"\xff\xfe\xff", "not valid JSON"),
        (b"[" * 100_000, "nested too deeply"),
        (b'"\\ud800"', "surrogates not allowed"),
        (b"1" * 5000, "not valid JSON"),
    ],
)
def test_an_unreadable_body_gets_a_400_with_the_cause(api: Gateway, body: bytes, why: str) -> None:
    answer = api.post("/echo", body)
    assert answer.status == 400
    assert why in answer.json["error"]
    assert answer.json["may_have_run"] is False


def test_a_missing_argument_is_named(api):
    assert api.post("/repeat", {"text": "a", "times": 2}).json == "aa"
    answer = api.post("/repeat", {"text": "a"})
    assert (answer.status, "no argument for 'times'" in answer.json["error"]) == (400, True)


def test_an_error_of_the_handler_gets_a_500_with_its_class(api: Gateway) -> None:
    answer = api.post("/fail", "no such <size>")
    assert answer.status == 500
    fix = f"see request {answer.headers['x-request-id']} in the log, or start with --no-hide-errors"
    assert answer.json == {
        "error": f"the handler raised ValueError: {fix}",
        "reason": "handler_error",
        "may_have_run": True,
        "request": answer.headers["x-request-id"],
    }


def test_a_request_that_kills_workers_gets_a_500_poisoned(api: Gateway) -> None:
    answer = api.post("/crash", None)
    assert (answer.status, answer.json["reason"]) == (500, "poisoned")
    assert [one["why"] for one in answer.json["tried"]] == ["died", "died"]
    api.cluster.wait_for_workers(2)


def test_an_unknown_path_names_those_that_exist(api: Gateway) -> None:
    for answer in (api.post("/ecko", 1), api.get("/ecko"), api.post("/", 1)):
        assert answer.status == 404
        assert {"/echo", "/fail"} < set(answer.json["paths"])
        assert "/echo" in answer.json["error"]
    assert len(api.post("/" + "x" * 5000, 1).json["error"]) < 500
    assert api.get("/echo").status == 405
    assert api.get("/echo").headers["allow"] == "POST"


# --- options ------------------------------------------------------------------------------------


def test_a_request_beyond_its_timeout_gets_a_504(api: Gateway, tmp_path: Path) -> None:
    answer = api.post("/hold", str(tmp_path / "held"), X_Timeout="100ms")
    (tmp_path / "release").touch()
    assert (answer.status, answer.json["reason"]) == (504, "deadline")


def test_a_timeout_too_large_for_the_protocol_is_accepted(api: Gateway) -> None:
    forever = f"{10**17}h"
    assert api.post("/echo", 1, X_Timeout=forever, X_Try_Timeout=forever).json == 1
    assert api.post("/echo", 2).json == 2


@pytest.mark.parametrize(
    ("headers", "why"),
    [
        ({"X_Timeout": "soon"}, "X-Timeout: 'soon' is not a duration; write it like 5s"),
        ({"X_Timeout": "0"}, "X-Timeout: '0' is not a duration"),
        ({"X_Priority": "9"}, "X-Priority: '9' is not a valid value; write 0 or 1 or 2"),
        ({"X_Once": "maybe"}, "X-Once: 'maybe' is not a valid value"),
        ({"Idempotency_Key": "x" * 256}, "id must have a length of at most 255"),
    ],
)
def test_an_invalid_option_header_gets_a_400_with_the_cause(
    api: Gateway, headers: dict[str, str], why: str
) -> None:
    answer = api.post("/echo", 1, **headers)
    assert answer.status == 400
    assert why in answer.json["error"]


def test_an_idempotency_key_runs_once(api: Gateway, tmp_path: Path) -> None:
    written = tmp_path / "written"
    first, second = (
        api.post("/write_down", [str(written), "x"], Idempotency_Key="order-7") for _ in range(2)
    )
    assert first.status == 200
    assert (second.status, second.json["reason"]) == (409, "duplicate")
    assert written.read_text() == "x"


def test_a_once_request_is_not_retried_after_a_crash(api: Gateway) -> None:
    answer = api.post("/crash_once", None, X_Once="true")
    assert (answer.status, answer.json["reason"]) == (503, "exhausted")
    assert answer.json["may_have_run"] is True
    api.cluster.wait_for_workers(2)


@pytest.mark.parametrize("accept", ["*/*", "application/x-ndjson"])
def test_the_handler_and_trace_know_the_callers_id(api, accept):
    name, caller_id = api.post("/caller", None, X_Request_Id="../a b", Accept=accept).json
    assert (name.partition("@")[2], caller_id) == ("..%2Fa%20b", "../a b")
    for known_as in (name, name.partition("@")[0], caller_id):
        assert name in command_here("trace", known_as, "--name", api.cluster.name).stdout
    assert api.post("/caller", None).json[1] is None


def test_probes_are_answered_under_any_host_name(api):
    for path in ("/healthz", "/readyz"):
        assert api.get(path, Host="10.0.0.1").text == "ok\n"
        assert api.post(path, None, Host="10.0.0.1").status == 421
