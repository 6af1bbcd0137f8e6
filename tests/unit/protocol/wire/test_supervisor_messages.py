"""Orders to a supervisor and their answers are read as they were written."""

import msgpack
import pytest

from balancer.protocol.wire.supervisor_messages import HEADER, Answer, Order, decode, encode


@pytest.mark.parametrize(
    "message", [Order(1, 2, 3, "test-1", 4.5, True), Answer(True, "too large", "test-1", "broken")]
)
def test_a_message_arrives_as_it_was_sent(message):
    frames = encode(message)
    assert frames[0] == HEADER
    assert decode(type(message), frames) == message


def test_a_field_that_is_unknown_or_invalid_is_ignored():
    fields = {"max_requests": 5, "must_restart": 1, "test": None, "of_a_later_version": 1}
    assert decode(Order, [HEADER, msgpack.packb(fields)]) == Order(max_requests=5)
    assert decode(Order, [HEADER, b"\xc1"]) == Order()
