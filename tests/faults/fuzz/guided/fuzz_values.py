"""What is written reads back equal, also in a chunk. The balancer gives the worker's plain form."""

from balancer.protocol.values.chunked_items import ItemPacker
from balancer.protocol.values.payloads import pack_value, unpack_value
from tests.faults.fuzz.guided.drawn_values import exact, maker
from tests.faults.fuzz.guided.inputs import Choices, random_seeds
from tests.support.values.plain_forms import flattened, plain_form

seeds = random_seeds


def check(data):
    value = maker(Choices(data), may_be_large=True)()
    expected, packed = exact(value), pack_value(value, True)
    assert exact(unpack_value(packed, True)) == expected, value
    assert exact(flattened(packed)) == exact(plain_form(value)), value
    chunk = ItemPacker(is_request=False)
    chunk.extend([value])
    [item] = unpack_value(chunk.to_bytes())
    assert exact(item) == expected == exact(value), value
