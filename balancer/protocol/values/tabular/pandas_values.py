"""The rows for pandas: its tables, its indexes, and its times, intervals and missing values."""

from datetime import timezone
from typing import Any

from balancer.protocol.values.rows import Row, checked, library
from balancer.protocol.values.standard_types import duration_text, find_zone
from balancer.protocol.values.tabular import tables
from balancer.protocol.values.tabular.plain_tables import labels_of, plain_frame, plain_series
from balancer.protocol.values.tabular.table_columns import read_axis, write_axis


def _write_timestamp(value: Any, _: Any) -> tuple[Any, ...]:
    zone = getattr(value.tzinfo, "key", None) or getattr(value.tzinfo, "zone", None)
    return value.isoformat(), int(value.asm8.view("i8")), value.unit, zone, value.utcoffset()


def _read_timestamp(_: Any, text: str, count: int, unit: str, zone: Any, offset: Any) -> Any:
    value = library("pandas").Timestamp(library("numpy").datetime64(count, unit))
    if offset is None:
        return value
    return value.tz_localize("UTC").tz_convert(zone if find_zone(zone) else timezone(offset))


def _write_timedelta(value: Any, _: Any) -> tuple[Any, ...]:
    return duration_text(value), int(value.asm8.view("i8")), value.unit


def _read_timedelta(_: Any, text: str, count: int, unit: str) -> Any:
    return library("pandas").Timedelta(library("numpy").timedelta64(count, unit))


def _read_period(_: Any, text: str, ordinal: int, freq: str) -> Any:
    return library("pandas").Period(ordinal=ordinal, freq=checked(str, freq))


def _row(name: str, *functions: Any) -> Row:
    return Row(f"pandas.{name}", [f"pandas.{name}"], *functions)


_INDEXES = ["", "Range", "Multi", "Datetime", "Timedelta", "Period", "Interval", "Categorical"]
ROWS = [
    _row("DataFrame", tables.write_frame, tables.read_frame, plain_frame),
    _row("Series", tables.write_series, tables.read_series, plain_series),
    Row(
        "pandas.Index",
        [f"pandas.{kind}Index" for kind in _INDEXES],
        lambda axis, writer: (write_axis(axis, writer),),
        lambda reader, form: read_axis(reader, form),
        labels_of,
    ),
    _row("Timestamp", _write_timestamp, _read_timestamp),
    _row("Timedelta", _write_timedelta, _read_timedelta),
    _row("Period", lambda value, _: (str(value), value.ordinal, value.freqstr), _read_period),
    _row(
        "Interval",
        lambda value, _: (str(value), value.left, value.right, value.closed),
        lambda _, text, left, right, closed: library("pandas").Interval(left, right, closed),
    ),
    _row("NaTType", lambda *_: (None,), lambda *_: library("pandas").NaT),
    _row("NAType", lambda *_: (None,), lambda *_: library("pandas").NA),
]
