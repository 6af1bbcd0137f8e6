"""Split a pandas DataFrame into the arrays of its columns, and build a DataFrame from such arrays.

The long-standing public API of pandas creates a Series for each column, which takes about 20 times
as long as the private or newer functions that are used here. It is the fallback for versions of
pandas that lack those functions.
"""

from contextlib import suppress
from typing import Any

import numpy
import pandas

from balancer.values.number_columns import places_by_dtype
from balancer.values.table_parts.table_columns import array_of


def arrays_of(frame: Any) -> list[Any]:
    """Return an array of NumPy or pandas for each column."""
    if hasattr(pandas.DataFrame, "_iter_column_arrays"):
        return [*pandas.DataFrame._iter_column_arrays(frame)]
    return [array_of(column) for _, column in frame.items()]


def frame_of(arrays: list[Any], index: Any, header: Any) -> Any:
    """Return a DataFrame with these one-dimensional arrays as its columns. A column of the dtype
    object keeps that dtype, where pandas would normally infer another."""
    if _from_blocks is None:
        return _from_series(arrays, index, header)
    places = places_by_dtype(arrays)
    blocks = [(arrays[at], numpy.array([at])) for at in places.pop(None, ())]
    for alike in places.values():
        block = numpy.array([arrays[at] for at in alike]) if alike[1:] else arrays[alike[0]][None]
        blocks.append((block, numpy.array(alike)))
    return _from_blocks(blocks, index, header)


def _from_series(arrays: list[Any], index: Any, header: Any) -> Any:
    # A Series keeps pandas from inferring another dtype for objects. The copy joins the columns of
    # one dtype into a block, without which pandas warns of a fragmented frame.
    columns = [pandas.Series(one, dtype=object) if one.dtype == object else one for one in arrays]
    rows = pandas.RangeIndex(len(index))
    frame = pandas.DataFrame(dict(enumerate(columns)), rows, copy=len(columns) > 1)
    frame.index, frame.columns = index, header
    return frame


def _find_constructor() -> Any:
    """Return a function that builds a DataFrame directly from *blocks*, the arrays in which pandas
    stores the columns of one dtype. Return None if pandas has no such function. The function is
    public from pandas 3 on."""
    with suppress(ImportError):
        from pandas.api.internals import create_dataframe_from_blocks

        return create_dataframe_from_blocks
    with suppress(ImportError, AttributeError):
        from pandas.core.internals.api import make_block
        from pandas.core.internals.managers import BlockManager

        from_manager = pandas.DataFrame._from_mgr

        def from_blocks(blocks: Any, index: Any, header: Any) -> Any:
            manager = BlockManager([make_block(*one, ndim=2) for one in blocks], [header, index])
            return from_manager(manager, manager.axes)

        return from_blocks
    return None


_from_blocks = _find_constructor()
