"""What is written reads back equal. Records, chunks and raw arrays agree with the general way."""

import math

from balancer.values import record_writer
from balancer.values.chunked_items import ItemPacker, items_in
from balancer.values.payloads import pack_value, unpack_value
from balancer.wire.encoding import decode_payload
from balancer.wire.payloads.raw_arrays import is_raw, unpack_raw
from tests.faults.fuzz.guided.drawn_values import exact, maker
from tests.faults.fuzz.guided.inputs import Choices, random_seeds, replaced

seeds = random_seeds


def check(data):
    value = maker(Choices(data), may_be_large=True)()
    expected, packed = exact(value), pack_value(value)
    assert exact(unpack_value(packed)) == expected, value
    with replaced(record_writer, "RECORDS_MIN", math.inf):
        assert pack_value(value) == packed, value
        assert exact(unpack_value(packed)) == expected, value
    if len(packed) > 60_000 and is_raw(raw := pack_value(value, raw=True)):
        assert unpack_raw(raw).to_typed() == packed, value
        assert unpack_raw(raw).typed_size_bytes() == len(packed), value
    chunk = ItemPacker()
    chunk.extend([value])
    [item] = items_in(decode_payload(chunk.to_bytes()))
    assert exact(item) == expected == exact(value), value
