"""Inputs that the fuzzing has found."""

import msgpack
import pytest

from balancer.protocol.wire.encoding import WireError
from balancer.protocol.wire.reply import decode_reply

NESTED = b"\x91" * 1010 + b"\x00"
"""msgpack reads it, but ``repr`` may raise RecursionError."""
NOT_A_VALUE = b"\x81\x80\x00"


@pytest.mark.parametrize(
    "fields", [{"status": 503, "error": "nested"}, {"status": 200, "worker": "nested", "body": "x"}]
)
def test_a_reply_is_invalid_if_a_part_of_its_error_text_is_not_text(fields):
    frame = msgpack.packb(fields).replace(b"\xa6nested", NESTED).replace(b"\xa1x", NOT_A_VALUE)
    with pytest.raises(WireError):
        decode_reply(frame)
