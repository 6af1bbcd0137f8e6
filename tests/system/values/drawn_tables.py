"""Draw the tables of pandas that people have, and some that they should not."""

from datetime import date, timedelta, timezone
from decimal import Decimal
from ipaddress import IPv4Address

import numpy
import pandas

DAYS = ["2024-03-31T00:30:00.123456", None, "1969-10-27T01:30:00.000000"]
CELLS = {
    "int64": [0, -1, 2**63 - 1],
    "uint8": [0, 255],
    "bool": [True, False],
    "float64": [1.5, numpy.nan, numpy.inf, -0.0],
    "float32": [0.1, numpy.nan],
    "complex128": [1j, 2],
    "Int64": [2**63 - 1, None, 1],
    "UInt64": [2**64 - 1, None],
    "Float32": [0.1, None],
    "boolean": [True, None, False],
    "string": ["a", None, ""],
    "str": ["猫", "007"],
    "datetime64[ns]": [*DAYS, "2024-01-01T00:00:00.000000001"],
    "datetime64[us]": DAYS,
    "datetime64[ns, Europe/Berlin]": [pandas.Timestamp(DAYS[0], tz="UTC"), None],
    "datetime64[s, UTC]": ["2024-01-01", None],
    "timedelta64[ns]": [1, None, -(10**15)],
    "period[M]": ["2024-01", None],
    "period[Q-NOV]": ["1969Q1", "2024Q4"],
    "period[15min]": ["2024-01-01 10:15", None],
    "interval[int64, left]": [pandas.Interval(9, 10, "left"), pandas.Interval(10, 11, "left")],
    "interval[float64, right]": [pandas.Interval(-numpy.inf, 0.1), None],
    "interval[datetime64[ns, UTC], right]": [
        pandas.Interval(pandas.Timestamp(0, tz="UTC"), pandas.Timestamp(1, tz="UTC"))
    ],
    "Sparse[int]": [0, 1],
}
OBJECTS = [
    ["a", None, numpy.nan],
    [date(2024, 1, 1), None],
    [1, "1", 1.5, b"1", Decimal("1.50")],
    [(1, 2), (3, (4,))],
    [pandas.Timestamp("2024-01-01").to_pydatetime()],
    [IPv4Address(1)],
]


def draw_column(dice, rows):
    kind = dice.choice([*CELLS, *["object", "category"] * 3, "offset", "cut", "inferred"])
    if kind == "category":
        column = draw_column(dice, rows)
        if column.dtype == object or "Sparse" in str(column.dtype):
            return column
        column = column.astype("category")
        return column.cat.as_ordered() if dice.random() < 0.5 else column
    if kind == "offset":
        times = pandas.Series(pandas.date_range("2024-01-01", periods=rows, freq="h", tz="UTC"))
        return times.dt.tz_convert(timezone(timedelta(hours=5, minutes=30)))
    if kind == "cut":
        return pandas.cut(
            pandas.Series(range(rows), dtype=float), [0, 1, 5, dice.choice([9, numpy.inf])]
        )
    cells = CELLS.get(kind) or (OBJECTS[0] if kind == "inferred" else dice.choice(OBJECTS))
    column = pandas.Series(cells, dtype=None if kind == "inferred" else kind)
    return column.take(dice.choices(range(len(cells)), k=rows)).reset_index(drop=True)


def draw_axis(dice, length):
    def level():
        column = draw_column(dice, length)
        if "Sparse" in str(column.dtype):
            column = column.sparse.to_dense()
        return pandas.Index(column.array, column.dtype, tupleize_cols=False)

    match dice.choice(["range", "range", "texts", "texts", "days", "level", "levels"]):
        case "range":
            return pandas.RangeIndex(5, 5 + 2 * length, 2, name=dice.choice([None, "row"]))
        case "texts":
            return pandas.Index(dice.choices(["a", "b", "c"], k=length))
        case "days":
            freq = dice.choice(["D", "B", "15min", pandas.DateOffset(days=1)])
            return pandas.date_range("2024-03-01", periods=length, freq=freq, tz="Europe/Berlin")
        case "level":
            return level().rename(dice.choice([None, "label", ("a", 1)]))
    return pandas.MultiIndex.from_arrays(
        [level(), level()], names=dice.choice([["first", None], [1, 0], [0, 0]])
    )


def draw_frame(dice):
    rows = dice.choice([0, 1, 3, 3, 20, 20, 9000])
    columns = {number: draw_column(dice, rows) for number in range(dice.randint(0, 4))}
    frame = pandas.DataFrame(columns, pandas.RangeIndex(rows))
    frame.index = draw_axis(dice, rows)
    if columns:
        frame.columns = draw_axis(dice, len(columns))
    return frame.iloc[1::7, :2] if dice.random() < 0.3 else frame
