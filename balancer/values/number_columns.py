"""Pack the columns of numbers in a short table with NumPy, without a Python object for each number.

The bytes are the same as those that ``writer.py`` makes of the forms of ``table_columns.py``.
"""

from typing import Any

import numpy

from balancer.values.arrays import write_array
from balancer.values.registry import NOT_PLAIN
from balancer.values.runs import Packed, add_to_runs
from balancer.wire.worker_messages import Packer

_FLOAT_64, _NIL = 0xCB, 0xC0
_CELL = numpy.dtype([("format", "u1"), ("number", ">f8")])


def pack_columns(frame: Any) -> Packed | None:
    """Return all columns of a frame if they have one dtype of real numbers or bools, and plain
    names. Otherwise return None."""
    if len(dtypes := {*frame.dtypes}) != 1:
        return None
    [dtype] = dtypes
    if not (isinstance(dtype, numpy.dtype) and dtype.isnative and dtype.kind in "biuf"):
        return None
    packer, name = Packer(strict_types=True), str(dtype)
    try:
        heads = [packer.pack({"name": one, "dtype": name, "values": None})[:-1] for one in frame]
    except NOT_PLAIN:
        return None
    if dtype.char == "g":  # a longdouble, which cannot be sent
        return None
    block = frame.to_numpy().T
    have_gaps = numpy.isnan(block).any(axis=1)
    whole = iter(_pack_each(block[~have_gaps] if have_gaps.any() else block))
    typed = ["map", [3, None], [2, None, 1, ["ndarray", dtype.str, [len(frame)]]]]
    pieces, runs = [packer.pack_array_header(len(block))], list[Any]()
    for at, has_gaps in enumerate(have_gaps.tolist()):
        pieces += heads[at], pack_with_gaps(block[at]) if has_gaps else next(whole)
        add_to_runs(runs, None if has_gaps else typed)
    return Packed(pieces, ["list", *runs] if any(runs[1::2]) else None)


def _pack_each(columns: Any) -> Any:
    """Return the msgpack of each row of a two-dimensional array."""
    if not len(columns):
        return ()
    head_bytes = len(Packer().pack_array_header(len(columns)))
    packed, _ = write_array(columns)
    return numpy.frombuffer(packed, "u1", offset=head_bytes).reshape(len(columns), -1)


def pack_with_gaps(numbers: Any) -> bytes:
    """Return floats as a msgpack array that has nil for each NaN."""
    gaps, cells = numpy.isnan(numbers), numpy.empty(len(numbers), _CELL)
    cells["format"], cells["number"] = numpy.where(gaps, _NIL, _FLOAT_64), numbers
    is_kept = numpy.ones((len(numbers), _CELL.itemsize), bool)
    is_kept[gaps, 1:] = False
    body: Any = cells.view("u1")[is_kept.reshape(-1)]
    return b"".join((Packer().pack_array_header(len(numbers)), body))
