"""Steps that the tests of values share."""

from dataclasses import dataclass

import msgpack

from balancer.protocol.values.payloads import pack_value, unpack_value
from balancer.protocol.wire.payloads import TAG_CODE
from tests.support.values.plain_forms import marked


def sent(value):
    return unpack_value(pack_value(value))


def tagged(name, *form):
    return [msgpack.ExtType(TAG_CODE, name.encode()), *form]


def written_by_hand(value, memory=b""):
    return marked(msgpack.packb(value), memory)


@dataclass(frozen=True)
class Unregistered:
    part: object
