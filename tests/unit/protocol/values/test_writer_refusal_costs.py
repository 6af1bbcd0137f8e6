"""Refusing a JSON body costs in proportion to its size, and a good value does not pay for that.

The cost is counted as what msgpack is made to pack, or as the peak of allocated memory.
"""

import tracemalloc
from collections import OrderedDict
from dataclasses import dataclass, field
from datetime import date
from typing import Any

import pytest

from balancer.protocol.values.chunked_items import ItemPacker
from balancer.protocol.values.payloads import pack_value, unpack_value
from balancer.protocol.values.unsendable import Unsendable

TEXT = "x" * 100_000
DAY = date(2024, 5, 17)


class Counted(dict):
    """A map that counts how often it is packed. msgpack asks a subclass for its items."""

    times = 0

    def items(self):
        self.times += 1
        return super().items()


def nest(value, levels, wrap):
    for _ in range(levels):
        value = wrap(value)
    return value


WRAPS = {
    "lists": lambda inner: [inner],
    "dicts": lambda inner: {"next": inner},
    "ordered dicts": lambda inner: OrderedDict(next=[inner]),
    "long lists": lambda inner: [[0]] * 20 + [inner],
    "a bad part at each level": lambda inner: [inner, 1 << 70],
    "a date before each level": lambda inner: [DAY, inner],
}


@pytest.mark.parametrize("wrap", WRAPS.values(), ids=WRAPS)
def test_the_good_part_is_packed_no_more_often_at_a_greater_depth(wrap):
    def times_packed(levels):
        good = Counted(size=1)
        with pytest.raises(Unsendable, match=r"^at .*\[1\]: an int of more than 64 bits"):
            pack_value(nest([good, 1 << 70], levels, wrap))
        return good.times

    assert times_packed(20) == times_packed(90) == 2


def test_a_value_beyond_the_depth_of_msgpack_is_not_packed_at_each_level():
    good = Counted(size=1)
    with pytest.raises(Unsendable, match="nested too deeply"):
        pack_value(nest([good, nest([], 1100, WRAPS["lists"])], 190, WRAPS["lists"]))
    assert good.times == 1


def test_a_deep_good_part_is_not_blamed():
    value = nest([nest([], 300, WRAPS["lists"]), 1 << 70], 10, WRAPS["lists"])
    with pytest.raises(Unsendable, match=r"\[1\]: an int of more than 64 bits"):
        pack_value(value)


@dataclass
class Node:
    parent: Any = None
    children: list[Any] = field(default_factory=list)


def holds_itself():
    value = {"text": TEXT}
    value["self"] = value
    return value


def ends_with_itself():
    value = [*range(20_000)]
    value.append(value)
    return value


def with_parents(count, new_node):
    parents = [new_node(None, []) for _ in range(count)]
    children = [new_node(parents[number % count], []) for number in range(2000)]
    for parent in parents:
        (parent.children if isinstance(parent, Node) else parent["children"]).extend(children)
    return parents[0]


def as_dict(parent, children):
    return {"parent": parent, "children": children}


CYCLES = {
    "a dict": holds_itself,
    "a list": ends_with_itself,
    "inside a dataclass": lambda: Node(holds_itself()),
    "inside many dataclasses": lambda: [Node(holds_itself()) for _ in range(20)],
    "one parent": lambda: with_parents(1, Node),
    "two parents": lambda: with_parents(2, Node),
    "parents that are dicts": lambda: with_parents(3, as_dict),
}


@pytest.mark.slow
@pytest.mark.parametrize(
    "pack", [pack_value, lambda one: ItemPacker(is_request=True).extend([one])]
)
@pytest.mark.parametrize("make", CYCLES.values(), ids=CYCLES)
def test_a_value_that_contains_itself_is_refused_with_little_memory(make, pack):
    value = make()
    tracemalloc.start()
    try:
        with pytest.raises(Unsendable, match="contains itself"):
            pack(value)
        assert tracemalloc.get_traced_memory()[1] < 8 << 20
    finally:
        tracemalloc.stop()


def test_a_cycle_through_the_middle_of_a_long_list_is_not_tried_at_each_level():
    good, items = Counted(size=1), [*range(200)]
    items[100:100] = good, items
    with pytest.raises(Unsendable, match="contains itself"):
        pack_value(nest(items, 7, WRAPS["lists"]))
    assert good.times < 4000


def test_an_attribute_of_an_ordered_dict_is_no_part_of_its_value():
    value = OrderedDict(a=1)
    value.owner = [value]
    assert unpack_value(pack_value(value.owner)) == [{"a": 1}]


def test_a_deep_plain_value_and_a_shared_part_are_no_cycles():
    shared = {"closed": [DAY] * 20}
    for value in (nest([], 400, WRAPS["lists"]), [{"shop": shared, "n": n} for n in range(50)]):
        assert unpack_value(pack_value(value)) == value
