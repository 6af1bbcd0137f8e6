"""Many like records take a quicker way, which gives the same bytes, values and errors."""

import sys
from array import array
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum, IntEnum, StrEnum
from functools import partial
from pathlib import Path
from random import Random
from types import ModuleType
from typing import Any, NamedTuple
from uuid import UUID
from zoneinfo import ZoneInfo

import msgpack
import numpy
import pytest
from pydantic import BaseModel

from balancer import register_type
from balancer.values import reader, record_writer, writer
from balancer.values.chunked_items import ItemPacker, items_in
from balancer.values.payloads import pack_value, unpack_value
from balancer.values.unsendable import Unsendable
from balancer.wire.encoding import WireError, decode_payload
from balancer.wire.payloads.typed_payload import head_for


@dataclass
class Loose:
    first: Any
    second: Any


@register_type
@dataclass(frozen=True)
class KnownRecord:
    first: Any
    second: Any
    later: int = field(default=3, init=False)


class Pair(NamedTuple):
    first: Any
    second: Any


class Text(str):
    pass


class Model(BaseModel):
    first: Any
    second: Any


Colour, Size, Key = Enum("Colour", "RED"), IntEnum("Size", "BIG"), StrEnum("Key", "a")
State = register_type(Enum("RecordState", {"NEW": "new", "PAID": 2, "SENT": (1, date.max)}))
DAY = datetime(2026, 10, 25, 2, 30)
FIELDS = [
    *(None, True, 1, 0.5, "a", b"b", [], [1, (2,)], (), {"x": 1}, {1}, Text("t"), 2**70, "\ud800"),
    *(
        DAY,
        DAY.replace(fold=1),
        DAY.replace(tzinfo=UTC),
        DAY.replace(tzinfo=ZoneInfo("Europe/Oslo")),
    ),
    *(date(2026, 1, 1), time(9), timedelta(3), Decimal("1.50"), UUID(int=1), Path("a"), 1j),
    *(Colour.RED, Size.BIG, Key.a, *State, Pair(1, 2), [date.max]),
    *(numpy.float32(0.1), numpy.float64(2), numpy.uint64(2**63), numpy.True_, numpy.longdouble(1)),
    *(numpy.arange(3).astype(kind) for kind in ("f4", "f2", ">i8", "u1", "c8", "M8[D]", "O")),
    *(
        numpy.ones(2, "f4"),
        numpy.ones(3, bool),
        numpy.ones(0),
        numpy.eye(2),
        numpy.arange(6.0)[::2],
    ),
]
SHAPES = [
    lambda a, b: {"a": a, "b": b},
    lambda a, b: {"b": a, "a": b},
    lambda a, b: {Key.a: a, "b": b},
    lambda a, b: {1: a, "b": b},
    lambda a, b: (a, b),
    lambda a, b: [a, b],
    lambda a, b: a,
    Loose,
    KnownRecord,
    Pair,
    lambda a, b: Model(first=a, second=b),
]


def draw_record(dice, levels=2):
    if not levels or dice.random() < 0.25:
        return dice.choice([*FIELDS, DAY, DAY, date.min, 1, 2, "c"])
    return dice.choice(SHAPES)(draw_record(dice, levels - 1), draw_record(dice, levels - 1))


def draw_odd(dice, record):
    """Return a record that differs in one field, or altogether."""
    if type(record) is dict and record and dice.random() < 0.7:
        key = dice.choice([*record])
        return record | {key: draw_odd(dice, record[key])}
    return draw_record(dice, dice.randint(0, 2))


def draw_records(dice):
    """Return records of one shape, in which each field takes a few values. One may be odd."""

    def draw_maker(levels):
        if not levels or dice.random() < 0.25:
            return partial(
                dice.choice, dice.sample([*FIELDS, *[None] * 9], dice.choice([1, 1, 2, 3]))
            )
        shape, first, second = dice.choice(SHAPES), draw_maker(levels - 1), draw_maker(levels - 1)
        return lambda: shape(first(), second())

    make = draw_maker(2)
    records = [make() for _ in range(20)]
    if dice.random() < 0.3:
        records.insert(dice.choice([0, 10, 20]), draw_odd(dice, records[0]))
    return records


def journey(value):
    try:
        packed = pack_value(value)
        return packed, repr(unpack_value(packed))
    except (Unsendable, WireError) as error:
        return str(error)


def one_by_one(monkeypatch):
    monkeypatch.setattr(record_writer, "RECORDS_MIN", 10**9)


@pytest.mark.slow
def test_the_bytes_and_values_are_those_of_the_general_way(monkeypatch):
    dice = Random(1)
    wrappers = [list, tuple, partial(KnownRecord, DAY)]
    values = [dice.choice(wrappers)(draw_records(dice)) for _ in range(600)]
    quick = [*map(journey, values)]
    one_by_one(monkeypatch)
    for value, seen in zip(values, quick, strict=True):
        assert seen == journey(value)


@pytest.mark.slow
def test_an_item_of_a_chunk_arrives_as_it_does_alone():
    dice = Random(2)
    for _ in range(150):
        items = [one for one in draw_records(dice)[:6] if type(journey(one)) is tuple]
        (chunk := ItemPacker()).extend(items)
        arrived = items_in(decode_payload(chunk.to_bytes()))
        assert [*map(repr, arrived)] == [journey(one)[1] for one in items]


def test_each_vector_of_a_list_has_its_own_memory():
    vectors = unpack_value(pack_value([numpy.ones(3, "f4")] * 20))
    assert all(one.flags.owndata and one.flags.writeable for one in vectors)


@pytest.mark.parametrize("shape", [SHAPES[0], SHAPES[4], Loose, KnownRecord, Pair])
def test_like_records_are_not_visited_one_by_one(shape, monkeypatch):
    calls, write = [], writer._Writer.write
    monkeypatch.setattr(writer._Writer, "write", lambda *given: calls.append(1) or write(*given))
    packed = pack_value([shape(State.NEW, DAY if number % 3 else None) for number in range(100)])
    assert len(calls) == 1
    monkeypatch.delattr(reader._Reader, "_read_each_item")
    assert len(unpack_value(packed)) == 100


@dataclass
class Secret:
    text: str


register_type(Secret, lambda one: {"text": one.text[::-1]}, lambda form: Secret(form["text"] + "!"))


def test_the_encoder_and_decoder_of_a_dataclass_are_used_for_many_records():
    assert unpack_value(pack_value([Secret("ab")] * 100)) == [Secret("ba!")] * 100


def test_records_that_contain_themselves_are_refused():
    record = {"at": DAY}
    record["self"] = record
    with pytest.raises(Unsendable, match="itself"):
        pack_value([record] * 100)


def test_values_are_packed_while_another_thread_imports_pandas(monkeypatch):
    monkeypatch.setitem(sys.modules, "pandas", ModuleType("pandas"))
    assert unpack_value(pack_value(array("i", [1, 2]))) == [1, 2]


@pytest.mark.parametrize("odd", [{"at": "soon"}, {"at": "2026-01-01", "more": 1}, ["2026-01-01"]])
def test_a_record_that_does_not_fit_is_refused_with_its_place(odd):
    types = msgpack.packb(["list", 40, ["map", [1, None], [1, ["date"]]]])
    plain = msgpack.packb([{"at": "2026-01-01"}] * 39 + [odd])
    with pytest.raises(WireError, match=r"^at \[39\]"):
        unpack_value(head_for(types) + plain)
