"""Steps that the tests of values share."""

from dataclasses import dataclass

from balancer.values.payloads import pack_value, unpack_value


def sent(value):
    return unpack_value(pack_value(value))


@dataclass(frozen=True)
class Unregistered:
    part: object
