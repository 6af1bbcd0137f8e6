"""The description of a payload's types is attached to its plain msgpack, and cut off again."""

import msgpack
import pytest

from balancer.wire.encoding import WireError
from balancer.wire.payloads.typed_payload import MARK, join, split

TYPES, PLAIN = msgpack.packb(["date"]), msgpack.packb("2024-01-02")


def test_a_payload_with_types_is_a_map_whose_first_byte_is_the_mark():
    payload = join(TYPES, PLAIN)
    assert payload[0] == MARK
    assert msgpack.unpackb(b"\x82" + payload[1:]) == {"types": TYPES, "body": "2024-01-02"}
    assert split(payload) == (TYPES, PLAIN)


def test_a_payload_without_types_is_unchanged():
    assert join(None, PLAIN) == PLAIN
    assert split(PLAIN) == (None, PLAIN)


def test_a_payload_that_ends_before_its_value_is_not_split():
    head = join(TYPES, b"")
    for size in range(len(head) + 1):
        assert split(head[:size]) == (None, head[:size])


def test_types_that_are_not_bytes_are_refused():
    with pytest.raises(WireError, match="'types' must be of type bytes"):
        join("date", PLAIN)
