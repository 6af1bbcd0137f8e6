"""Take a frame of pandas apart into the arrays of its columns, and put such arrays together.

The long-standing public ways make a Series of each column, which takes about 20 times as long. They
are used if pandas lacks the quicker ways.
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
    """Return a frame of these flat arrays. No other dtype is inferred for objects."""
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
    """Return the function that makes a frame of blocks, or None. It is public from pandas 3 on."""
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
