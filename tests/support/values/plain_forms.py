"""The plain form of a value, as a worker and as the balancer make it."""

from balancer.protocol.values.payloads import pack_plain, unpack_value
from balancer.protocol.values.reader import flatten
from balancer.protocol.wire.payloads import HEAD, MARK, TAGGED, is_marked

BYTES_MAX = 16 << 20


def plain_form(value):
    return unpack_value(pack_plain(value))


def flattened(payload):
    return unpack_value(flatten(payload, BYTES_MAX) if is_marked(payload) else payload)


def marked(packed, memory=b""):
    """Return the payload with this msgpack, which may have tags."""
    return HEAD.pack(MARK, TAGGED, len(packed), len(memory)) + packed + memory
