"""Damaged typed and raw payloads raise only WireError, and the quick reader of records agrees."""

import math

import msgpack
import numpy

from balancer.values import record_writer
from balancer.values.call_payloads import ExactCall
from balancer.values.payloads import pack_value, unpack_value
from balancer.wire.encoding import LARGE_BYTES, WireError
from balancer.wire.payloads import raw_arrays
from balancer.wire.payloads.typed_payload import join, split
from tests.faults.fuzz.guided.drawn_values import exact, maker
from tests.faults.fuzz.guided.inputs import (
    Choices,
    msgpack_mutator,
    outcome,
    random_seeds,
    replaced,
    values_in,
)


def check(data):
    """The input is the types and the plain value, and for a raw payload the places."""
    parts = values_in(data)
    if len(parts) == 3:
        pairs = zip(raw_arrays._BEFORE_PARTS, [*parts, bytes(LARGE_BYTES)], strict=True)
        data = b"\xc1" + b"".join(head + len(part).to_bytes(4) + part for head, part in pairs)
        if (raw := outcome(WireError, raw_arrays.unpack_raw, data)) is not WireError:
            assert raw.typed_size_bytes() == len(raw.to_typed())  # as the balancer does
    elif len(parts) == 2:
        data = join(*parts)
    if (quick := outcome(WireError, unpack_value, data)) is not WireError:
        with replaced(record_writer, "RECORDS_MIN", math.inf):
            general = outcome(WireError, unpack_value, data)
        assert general is WireError or exact(quick) == exact(general), (quick, general)


def seeds():
    values = [maker(Choices(one), 2)() for one in random_seeds()]
    values += ExactCall([1j, {}]), numpy.array([1j, None]), numpy.datetime64("2024-05-17")
    values.append(numpy.array(["a", None], numpy.dtypes.StringDType(na_object=None)))
    found = [b"".join(filter(None, split(pack_value(one)))) for one in values]
    for dtype in "?", "f2", "c8":
        array = numpy.zeros(LARGE_BYTES, "u1").view(dtype).reshape(-1, 4)
        raw = raw_arrays.unpack_raw(pack_value({"a": array}, raw=True))
        places = [(at, one.dtype, one.shape) for at, one in raw.arrays.items()]
        found.append(raw.types + raw.plain + msgpack.packb(places))
    return [one for one in found if len(one) < 600]


mutate = msgpack_mutator(seeds())
