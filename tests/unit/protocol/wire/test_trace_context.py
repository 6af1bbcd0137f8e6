"""A valid trace context in a header is kept, and invalid tracing fields are ignored."""

import pytest

from balancer.protocol.wire.client_request import decode_request, encode_request
from balancer.protocol.wire.trace_context import lost_attempts_in

PARENT = "00-4bf92f3577b34da6a3ce929d0e0e4736-00f067aa0ba902b7-01"
LONGEST = {"traceparent": PARENT, "tracestate": "a" * 512}


@pytest.mark.parametrize(
    ("fields", "kept"),
    [
        (LONGEST, LONGEST),
        ({"traceparent": f"{PARENT}-of-a-later-version"}, {"traceparent": PARENT}),
        ({"traceparent": PARENT, "tracestate": "a" * 513}, {"traceparent": PARENT}),
        ({"traceparent": PARENT, "tracestate": 1}, {"traceparent": PARENT}),
        ({"traceparent": f"{PARENT}0", "tracestate": "a=b"}, {}),
        ({"traceparent": [PARENT]}, {}),
    ],
)
def test_what_is_invalid_is_ignored(fields, kept):
    header, _ = decode_request([b"", *encode_request(1, **fields)])
    assert header.parent == kept


@pytest.mark.parametrize("lost", [1, [1], [[]], [[1] * 8], {"a": 1}])
def test_a_worker_ignores_invalid_lost_attempts(lost):
    assert lost_attempts_in({"lost": lost}) == []
