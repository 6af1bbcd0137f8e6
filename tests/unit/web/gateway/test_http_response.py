"""A reply of the cluster, or an error of the gateway, becomes an HTTP response."""

import json
import math

import pytest
from hypothesis import given, settings
from hypothesis import strategies as st

from balancer.protocol.wire.reply import Reply, Try
from balancer.web.gateway.http_response import Refusal, encode_json, to_response

quick = settings(derandomize=True, deadline=None, max_examples=60)
values = st.recursive(
    st.none() | st.booleans() | st.integers() | st.floats(-1e300, 1e300) | st.text('a"é\n😀'),
    lambda inner: st.lists(inner) | st.dictionaries(st.text("ab") | st.integers(), inner),
)


def test_a_result_is_json_and_the_fields_of_the_reply_are_headers():
    response = to_response(Reply(200, {"file": b"a"}, worker="a-1", attempts=2))
    assert (response.status, response.body) == (200, b'{"file": "YQ=="}\n')
    assert response.headers == {
        b"content-type": b"application/json",
        b"x-attempts": b"2",
        b"x-worker": b"a-1",
    }


def test_a_result_of_bytes_is_the_body_itself():
    response = to_response(Reply(200, b"\xff"))
    assert response.body == b"\xff"
    assert response.headers[b"content-type"] == b"application/octet-stream"


def test_an_error_lists_the_failed_attempts_and_rounds_the_wait_up():
    tried = (Try("a-1", "died", 3.0),)
    response = to_response(Reply(503, tried=tried, retry_after_ms=1200, request="7f-1"))
    assert response.status == 503
    assert json.loads(response.body)["tried"] == [{"worker": "a-1", "why": "died", "ms": 3.0}]
    assert (response.headers[b"x-tried"], response.headers[b"retry-after"]) == (b"a-1 died", b"2")


def test_a_result_that_json_cannot_hold_gives_a_500():
    response = to_response(Reply(200, [float("nan")]))
    assert (response.status, json.loads(response.body)["reason"]) == (500, "not_json")


def test_a_refusal_says_that_the_request_has_not_run():
    response = Refusal(400, "no body").response()
    fields = {"error": "no body", "reason": "malformed", "may_have_run": False}
    assert (response.status, json.loads(response.body)) == (400, fields)


@pytest.mark.parametrize("number", [math.nan, math.inf, -math.inf])
@pytest.mark.parametrize(
    "around",
    [
        lambda number: number,
        lambda number: [None, [[1.0, number]]],
        lambda number: {"null": "{", "rows": [{"a": None}, {"a": {7: number}}]},
        lambda number: [(1, number)],
        lambda number: [[], [{"a": 1}, {number: 1}]],
        lambda number: {None: number},
        lambda number: ["\ud800", number],
    ],
)
def test_nan_and_the_infinities_are_refused_wherever_they_are(around, number):
    with pytest.raises(ValueError, match="Out of range"):
        encode_json(around(number))


@pytest.mark.parametrize("key", [b"a", (1, 2)])
def test_a_key_that_json_cannot_hold_is_refused(key):
    with pytest.raises(TypeError, match="keys must be"):
        encode_json({"a": [{"b": 1}, {"b": {key: 1}}]})


@pytest.mark.parametrize(
    ("key", "text"),
    [(None, "null"), (True, "true"), (7, "7"), (1e-5, "1e-05"), ("\ud800", "\ud800")],
)
def test_a_key_becomes_a_string(key, text):
    assert json.loads(encode_json([{"a": {key: b"a"}}])) == [{"a": {text: "YQ=="}}]


@pytest.mark.slow
@quick
@given(values)
def test_json(value):
    assert repr(json.loads(encode_json(value))) == repr(json.loads(json.dumps(value)))
