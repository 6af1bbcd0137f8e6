"""Pack and unpack requests and results.

A Python receiver gets a value with its types. Any other gets its *plain form*, which has only the
types of msgpack.
"""

from typing import Any

from balancer.protocol.values.call_payloads import ArgumentList, ExactCall, Words
from balancer.protocol.values.writer import PlainWriter, Writer
from balancer.protocol.wire.encoding import Blob, decode_payload
from balancer.protocol.wire.payloads import (
    ARGUMENTS,
    CALL,
    TAGGED,
    WORDS,
    flags_of,
    is_marked,
    split,
    view_of,
)

_FLAGS: dict[type, int] = {ArgumentList: ARGUMENTS, ExactCall: CALL, Words: CALL | WORDS}


def pack_value(value: Any, is_request: bool = False) -> bytes:
    """Return the payload for a Python receiver, or raise Unsendable. It is plain msgpack if no part
    of the value needs a tag."""
    writer = Writer(is_request)
    if flags := _FLAGS.get(type(value), 0):
        value = [*value]
    packed = writer.pack(value)
    return writer.finish([packed], flags) if flags or writer.flags else packed


def pack_plain(value: Any) -> bytes:
    """Return the msgpack of a value's plain form, or raise Unsendable."""
    return PlainWriter().pack(value)


def unpack_value(payload: Blob | memoryview, is_request: bool = False, models: Any = None) -> Any:
    """Return the value of a payload, or raise WireError. ``models`` rebuilds the objects of the
    classes that a handler's annotations name."""
    if not is_marked(payload):
        return decode_payload(payload)
    packed, memory = split(view_of(payload))
    if not flags_of(payload) & TAGGED:
        return decode_payload(packed)
    from balancer.protocol.values.reader import Reader

    return Reader(packed, memory, is_request, models, _arrive_equal).read()


def is_same(payload: bytes, other: bytes) -> bool:
    """Return True if two payloads have equal values."""
    try:
        return payload == other or bool(unpack_value(payload) == unpack_value(other))
    except ValueError:  # arrays have no truth value
        return False


def _arrive_equal(value: Any, other: Any) -> bool:
    return is_same(pack_value(value), pack_value(other))
