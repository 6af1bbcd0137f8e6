"""A table reads back equal, the balancer gives the worker's plain form, and that is JSON."""

import math
from datetime import date
from decimal import Decimal

import pandas

from balancer.protocol.values.payloads import pack_plain, pack_value, unpack_value
from balancer.web.gateway.http_response import encode_json
from tests.faults.fuzz.guided.inputs import Choices, random_seeds
from tests.support.values.plain_forms import flattened

seeds = random_seeds
_TIMES = pandas.to_datetime(["2024-10-27 00:30", "2024-10-27 01:30", "1900-01-01 00:00", None])
SAMPLES = [
    *(pandas.Series([0, 1, 100, 7]).astype(one) for one in ("int8", "int64", "bool", "complex128")),
    *(pandas.Series([0.1, -0.0, 1e30, None], dtype=one) for one in ("f4", "f8", "Float64")),
    *(pandas.Series(["", "NaT", "é", None], dtype=one) for one in ("str", "string", object)),
    pandas.Series(["", "NaT", "é", None], dtype="string[python]"),
    pandas.Series([*_TIMES[:2], pandas.NaT, pandas.Timedelta(1)], dtype=object),
    pandas.Series([2**64 - 1, 2**63, 1, 0], dtype="uint64"),
    pandas.Series([2**63 - 1, -(2**63), 1, None], dtype="Int64"),
    pandas.Series([True, False, True, None], dtype="boolean"),
    pandas.Series([date(2024, 5, 17), Decimal("1.10"), b"a", math.nan]),
    pandas.Series([(1, "a"), (2, "b"), (), None]),
    *map(pandas.Series, (_TIMES.as_unit("ns"), _TIMES.as_unit("s"), _TIMES - _TIMES[0])),
    pandas.Series(_TIMES.tz_localize("UTC").tz_convert("Europe/Berlin")),
    *(pandas.Series(_TIMES.to_period(one)) for one in ("M", "W", "15min")),
    pandas.Series(pandas.cut([1, 5, 70, math.nan], [0, 2, 65, math.inf])),
    pandas.Series(pandas.interval_range(_TIMES[0], periods=4)),
    pandas.Series(pandas.interval_range(0, 4)),
]
SAMPLES += [one.astype("category") for one in SAMPLES]
NAMES = None, "a", 0, 1, ("a", 1), date(2024, 5, 17), pandas.Period("2024-01"), 1.5


def column(draw, length):
    return draw.of(*SAMPLES).take([draw.below(4) for _ in range(length)]).reset_index(drop=True)


def axis(draw, length):
    kind, name = draw.below(5), draw.of(*NAMES)
    if kind < 2:
        return pandas.RangeIndex(length, name=name)[:: draw.of(1, -1)]
    if kind == 2:
        frequency = draw.of("D", "B", "2h", "MS", "W", "-1D")
        zone = draw.of(None, "Europe/Berlin")
        return pandas.date_range("2024-10-26", periods=length, freq=frequency, tz=zone, name=name)
    if kind == 3:
        return pandas.Index(column(draw, length), name=name, tupleize_cols=False)
    levels = [column(draw, length + 1), column(draw, length + 1)]
    return pandas.MultiIndex.from_arrays(levels, names=[name, draw.of(*NAMES)])[1:]


def table_of(data):
    draw = Choices(data)
    rows, width = draw.of(2, 1, 0, 17), draw.of(None, 1, 2, 0, None, 3, 1, 2, 16)
    if width is None:
        return column(draw, rows).set_axis(axis(draw, rows)).rename(draw.of(*NAMES))
    columns = [column(draw, rows) for _ in range(draw.of(1, 2))]
    frame = pandas.DataFrame({at: draw.of(*columns) for at in range(width)}, range(rows))
    return frame.set_axis(axis(draw, rows)).set_axis(axis(draw, width), axis=1)


def assert_same(one, other):
    compare = getattr(pandas.testing, f"assert_{'frame' if one.ndim == 2 else 'series'}_equal")
    try:
        compare(one, other, check_exact=True)
    except AssertionError as error:
        raise AssertionError(f"{error}\n{other!r}") from None


def check(data):
    try:
        table = table_of(data)
    except TypeError, ValueError:
        return  # pandas has no such table
    packed, plain = pack_value(table), unpack_value(pack_plain(table))
    assert_same(unpack_value(packed), table)
    assert flattened(packed) == plain, table
    encode_json(plain)
