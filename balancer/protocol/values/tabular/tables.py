"""Write and read a *table*: a pandas ``DataFrame`` or ``Series``.

A frame is sent as its *blocks*, the arrays in which pandas keeps the columns of one dtype. The
public functions of pandas make a Series for each column, which takes about 20 times as long.
"""

from typing import Any

from balancer.protocol.values.budget import Budget
from balancer.protocol.values.rows import Output, library
from balancer.protocol.values.tabular.plain_tables import count_columns
from balancer.protocol.values.tabular.table_columns import (
    read_axis,
    read_column,
    write_axis,
    write_column,
)
from balancer.protocol.values.unsendable import Unsendable
from balancer.protocol.wire.encoding import WireError

_INDEX = "the index (reset_index() turns it into a column)"
_HEADER = "the column labels (rename(columns=str) turns them into strings)"


def _require_pandas_3(error: type[Exception]) -> None:
    """Raise the error for an older pandas. It is no dependency, so no installer checks it."""
    if (version := library("pandas").__version__).startswith(("1.", "2.")):
        raise error(f"failover-cluster needs pandas 3 or newer, not {version}: upgrade pandas")


def _in_place(place: str, write: Any, part: Any, writer: Output) -> Any:
    """Write a part of a table, and name it in an error."""
    try:
        return write(part, writer)
    except Unsendable as error:
        raise Unsendable(f"{place}: {error.problem}", error.kind) from None


def _column_named(name: Any) -> str:
    return "the unnamed column" if name is None else f"the column {name!r:.60}"


def _extras_of(table: Any) -> tuple[dict[Any, Any], bool]:
    return dict(table.attrs), table.flags.allows_duplicate_labels


def _with_extras(table: Any, attrs: dict[Any, Any], allows_duplicates: bool) -> Any:
    if attrs:
        table.attrs = attrs
    return table if allows_duplicates else table.set_flags(allows_duplicate_labels=False)


def write_frame(frame: Any, writer: Output) -> tuple[Any, ...]:
    _require_pandas_3(Unsendable)
    index = _in_place(_INDEX, write_axis, frame.index, writer)
    header = _in_place(_HEADER, write_axis, frame.columns, writer)
    for name, column in frame.items() if writer.is_trial else ():
        _in_place(_column_named(name), write_column, column._values, writer)
    blocks = [
        [block.mgr_locs.as_array.tolist(), write_column(block.values, writer)]
        for block in frame._mgr.blocks
    ]
    # In the plain form, a time as a column's name is written as a single time is.
    is_simple = type(frame.columns).__name__ in ("Index", "RangeIndex")
    names = [] if is_simple else [frame.columns[at] for at in range(frame.shape[1])]
    return blocks, index, header, names, *_extras_of(frame)


def read_frame(budget: Budget, blocks: Any, index: Any, header: Any, _: Any, *extras: Any) -> Any:
    _require_pandas_3(WireError)
    numpy, arrays = library("numpy"), []
    header = read_axis(budget, header, count_columns(blocks))
    for places, column in blocks:
        array = read_column(budget, column)
        if type(array) is numpy.ndarray:
            array = array.reshape(len(places), len(array) // len(places))
        elif len(places) > 1:
            raise ValueError("the places of the columns are invalid")
        arrays.append((array, numpy.array(places)))
    if len(lengths := {array.shape[-1] for array, _ in arrays}) > 1:
        raise ValueError("the columns differ in length")
    index = read_axis(budget, index, lengths.pop() if lengths else None)
    frame = library("pandas.api.internals").create_dataframe_from_blocks(arrays, index, header)
    return _with_extras(frame, *extras)


def write_series(series: Any, writer: Output) -> tuple[Any, ...]:
    _require_pandas_3(Unsendable)
    index = _in_place(_INDEX, write_axis, series.index, writer)
    column = _in_place(_column_named(series.name), write_column, series._values, writer)
    return series.name, column, index, *_extras_of(series)


def read_series(budget: Budget, name: Any, column: Any, index: Any, *extras: Any) -> Any:
    _require_pandas_3(WireError)
    array = read_column(budget, column)
    index = read_axis(budget, index, len(array))
    series = library("pandas").Series(array, index, array.dtype, name, copy=False)
    return _with_extras(series, *extras)
