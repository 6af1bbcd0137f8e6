"""Values with their plain forms, and handlers that exchange them."""

import os
from dataclasses import dataclass, field
from datetime import UTC, date, datetime, time, timedelta
from decimal import Decimal
from enum import Enum
from fractions import Fraction
from pathlib import Path, PureWindowsPath
from uuid import UUID

import numpy

from balancer import register_type

register_type(Fraction, Fraction.as_integer_ratio, lambda pair: Fraction(*pair))


@register_type
class Size(Enum):
    LARGE = (3, 4)


@register_type
@dataclass(frozen=True, slots=True)
class Box:
    sides: tuple
    label: str = field(default="new", init=False)


DAY = date(2024, 2, 29)
PAIRS = [
    (DAY, "2024-02-29"),
    (datetime(2024, 1, 2, 3, 4, 5, 6, UTC), "2024-01-02T03:04:05.000006+00:00"),
    (datetime.min, "0001-01-01T00:00:00"),
    (time(1, 30, fold=1), "01:30:00"),
    (timedelta(0), "PT0S"),
    (timedelta(seconds=-10.05), "-PT10.05S"),
    (timedelta.max, "P999999999DT86399.999999S"),
    (Decimal("1.10"), "1.10"),
    (UUID(int=1), "00000000-0000-0000-0000-000000000001"),
    (Path("/a/b"), "/a/b"),
    (PureWindowsPath("c:/a"), "c:\\a"),
    (1 + 2j, [1.0, 2.0]),
    (set(), []),
    ({frozenset({(1, DAY)})}, [[[1, "2024-02-29"]]]),
    ({DAY: None, "a": [1, DAY]}, {"2024-02-29": None, "a": [1, "2024-02-29"]}),
    (Fraction(1, 3), [1, 3]),
    (Box((1, Size.LARGE)), {"sides": [1, [3, 4]], "label": "new"}),
    (numpy.array([[0.5, 2]], "f4"), [[0.5, 2.0]]),
    (numpy.datetime64("2024-02"), "2024-02"),
]
TYPED, PLAIN = map(list, zip(*PAIRS, strict=True))


class Values:
    def echo(self, request):
        return request

    def show(self, request):
        return repr(request)

    def each(self, request):
        yield from request or TYPED

    def broken(self, request):
        parts = {"module": os, "nan": numpy.array([1, numpy.nan]), "key": {(1, 2): 3}}
        return {"rows": [DAY, {"part": parts[request]}]}


class Doubler:
    def batch(self, rows):
        return numpy.stack(rows) * 2
