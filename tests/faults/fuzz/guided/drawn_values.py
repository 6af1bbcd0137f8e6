"""Draw values that the manual says arrive as they were sent."""

import enum
import math
from collections import Counter, OrderedDict, deque
from dataclasses import dataclass, field, fields, is_dataclass
from datetime import UTC, date, datetime, timedelta, timezone
from decimal import Decimal
from fractions import Fraction
from pathlib import Path, PureWindowsPath
from typing import NamedTuple
from uuid import UUID
from zoneinfo import ZoneInfo

import numpy

from balancer import register_type

register_type(Fraction, Fraction.as_integer_ratio, lambda pair: Fraction(*pair))
Colour = register_type(enum.Enum("Colour", {"RED": 1, "PAIR": (1, 2), "DAY": date(2024, 5, 17)}))
Right = register_type(enum.Flag("Right", "READ WRITE"))


@register_type
@dataclass
class Row:
    first: object
    second: object
    later: int = field(default=0, init=False)


@register_type
class Pair(NamedTuple):
    left: object
    right: object


ZONES = None, UTC, ZoneInfo("Europe/Berlin"), timezone(timedelta(minutes=-210))
DTYPES = [
    "?",
    "u1",
    "i1",
    ">i2",
    "u4",
    "i8",
    "u8",
    "f2",
    "f4",
    ">f8",
    "f8",
    "c8",
    "c16",
    "M8[s]",
    "M8[D]",
    "M8[ns]",
    "m8[ms]",
    "M8[M]",
    "S3",
    "U2",
    ">U3",
    "U30",
    "S30",
]


def moment(draw):
    start = draw.of(datetime(2024, 10, 27, 2), datetime(2024, 3, 31, 2), datetime(1, 1, 2))
    value = start + timedelta(minutes=draw.below(90), microseconds=draw.of(0, 1, 500_000))
    return value.replace(tzinfo=draw.of(*ZONES), fold=draw.below(2))


KEYS = [
    lambda draw: draw.of(None, True, 0, -1, 2**64 - 1, -(2**63), 0.1, math.inf),
    lambda draw: draw.text(),
    lambda draw: draw.bytes(2),
    moment,
    lambda draw: moment(draw).timetz(),
    lambda draw: date.fromordinal(1 + draw.below(3_000_000)),
    lambda draw: timedelta(draw.of(0, -1, 10, 999_999_998), draw.below(99), draw.of(0, 10, 1)),
    lambda draw: Decimal(draw.of("1.10", "-0", "1E+30", "Infinity")),
    lambda draw: draw.of(Path, PureWindowsPath)(draw.text()),
    lambda draw: draw.of(UUID(int=5), 1 - 2j, Fraction(1, 3), *Colour, Right(0), Right(3)),
]


def array_maker(draw, may_be_large):
    dtype = draw.of(*DTYPES)
    shape = [draw.of(2, 1, 0, 3, 16) for _ in range(draw.below(3))]
    if may_be_large and dtype in DTYPES[:13] and draw.below(2) and math.prod(shape):
        size_bytes = math.prod(shape) * numpy.dtype(dtype).itemsize
        shape.insert(draw.below(3), 65536 // size_bytes + draw.of(0, 1, -1))

    def make():
        array = (numpy.arange(math.prod(shape)) % 251 - draw.below(9)).astype(dtype).reshape(shape)
        if array.size and array.dtype.kind in "fcMm" and draw.below(2):
            array.flat[0] = "NaT" if array.dtype.kind in "Mm" else math.nan
        return draw.of(array, array.T)

    return make


def maker(draw, depth=3, *, may_be_long=True, may_be_large=False):
    """Return a function that makes values of one shape, so that a list can have like records."""
    kind = draw.below(14 if depth else 3)
    if kind == 2:
        return array_maker(draw, may_be_large)
    key = draw.of(*KEYS)
    if kind < 2:
        return lambda: key(draw)
    count = draw.of(17, 16, 2, 0) if may_be_long and kind in (3, 4) else 2
    is_short = count < 16
    options = {"may_be_long": may_be_long and is_short, "may_be_large": may_be_large and is_short}
    one, other = maker(draw, depth - 1, **options), maker(draw, depth - 1, **options)
    return [
        lambda: [one() for _ in range(count)],
        lambda: [draw.of(one, other, type(None))() for _ in range(count)],
        lambda: {"a": one(), "b": other()},
        lambda: {key(draw): one(), (key(draw), 1): other()},
        lambda: Row(one(), (other(),)),
        lambda: Pair(one(), other()),
        lambda: draw.of(set, frozenset)(key(draw) for _ in range(draw.of(2, 0, 20))),
        lambda: (one(), other())[: draw.below(3)],
        lambda: OrderedDict({key(draw): one(), "b": other()}),
        lambda: deque([one(), other()], draw.of(None, 3)),
        lambda: Counter(key(draw) for _ in range(3)),
    ][kind - 3]


def exact(value):
    """Return a form that is equal only for values of the same types and contents."""
    if isinstance(value, numpy.ndarray):
        content = exact(value.tolist()) if value.dtype.kind in "OT" else value.tobytes()
        return value.dtype.str, value.shape, content
    if is_dataclass(value):
        return type(value), [exact(getattr(value, one.name)) for one in fields(value)]
    if isinstance(value, list | tuple | dict | deque):
        parts = value.items() if isinstance(value, dict) else value
        return type(value), getattr(value, "maxlen", None), [*map(exact, parts)]
    if isinstance(value, set | frozenset):
        return type(value), sorted(map(repr, value))
    return repr(value)
