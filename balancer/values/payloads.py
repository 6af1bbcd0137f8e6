"""Pack and unpack requests and results. Plain values need only msgpack."""

from typing import Any

from balancer.values import registry
from balancer.values.argument_list import PLAIN_HEAD
from balancer.values.registry import NOT_PLAIN
from balancer.wire import typed_payload
from balancer.wire.encoding import Blob, WireError, decode_payload


def pack_value(value: Any) -> bytes:
    """Serialise a value: as plain msgpack if possible, else with a description of its types. Raise
    Unsendable if neither works."""
    try:
        packed: bytes = registry.new_packer().pack(value)
    except NOT_PLAIN:
        if _is_plain(value):
            # The value can be packed after all, so the error came from a signal handler that ran
            # during the first attempt.
            raise
    else:
        return packed
    return pack_typed(value)


def _is_plain(value: Any) -> bool:
    try:
        registry.new_packer().pack(value)
    except NOT_PLAIN:
        return False
    return True


def pack_typed(value: Any) -> bytes:
    """Serialise a value that plain msgpack has refused, with a description of its types."""
    from balancer.values.writer import write_payload

    return write_payload(value)


def unpack_value(payload: Blob) -> Any:
    """Deserialise a payload, with or without a description of its types, or raise WireError."""
    if type(payload) is bytes and payload.startswith(PLAIN_HEAD):
        return decode_payload(payload[len(PLAIN_HEAD) :])  # much quicker than the general reader
    try:
        return decode_payload(payload)
    except WireError:
        types, plain = typed_payload.split(payload)
        if types is None:
            raise
    return unpack_typed(types, plain)


def unpack_typed(types: bytes, plain: Blob | memoryview) -> Any:
    """Deserialise a value from its type description and its plain msgpack, or raise WireError."""
    from balancer.values.reader import read_value

    return read_value(types, typed_payload.view_of(plain))


def plain_form(value: Any) -> Any:
    """Return the value as a msgpack-only client would get it. Raise Unsendable or WireError."""
    return decode_payload(typed_payload.split(pack_value(value))[1])
