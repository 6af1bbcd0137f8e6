"""A damaged table raises only WireError, for Python and for HTTP callers."""

import warnings
from contextlib import suppress
from functools import cache

from balancer.values.payloads import pack_value, unpack_typed
from balancer.values.plain_tables import read_plain
from balancer.values.unsendable import Unsendable
from balancer.wire.encoding import WireError
from balancer.wire.payloads.typed_payload import split
from tests.faults.fuzz.guided.fuzz_tables import table_of
from tests.faults.fuzz.guided.inputs import msgpack_mutator, outcome, random_seeds, values_in

warnings.simplefilter("ignore")


def check(data):
    if len(parts := values_in(data)) == 2:
        outcome(WireError, unpack_typed, *parts)
        outcome(WireError, read_plain, parts[0], memoryview(parts[1]), {})


@cache
def seeds():
    found = []
    for one in random_seeds():
        with suppress(TypeError, ValueError, Unsendable):
            found.append(b"".join(split(pack_value(table_of(one)))))
    return [one for one in found if len(one) < 1200]


mutate = msgpack_mutator(seeds())
