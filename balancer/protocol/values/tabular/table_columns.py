"""Write and read the columns and the axes of pandas' tables. ``plain_tables.py`` gives their plain
form.

A *column* is sent as ``[how, name of the dtype, *parts]``. A block (``tables.py``) is sent as one
column with all their cells. An *axis* is the labels of the rows or of the columns. A *gap* is a
missing value. A received form is not trusted, so it only selects among the types that are named
here.
"""

import math
import re
from contextlib import suppress
from datetime import timezone
from functools import lru_cache
from typing import Any

from balancer.protocol.values.arrays import from_memory, is_number
from balancer.protocol.values.budget import Budget
from balancer.protocol.values.rows import Output, checked, library
from balancer.protocol.values.standard_types import find_zone
from balancer.protocol.values.tabular.plain_tables import values_of
from balancer.protocol.values.unsendable import SURROGATE, Unsendable

_PERIOD = re.compile(r"period\[[\w-]{1,32}\]", re.ASCII)
_OFFSET = re.compile(r"UTC([+-]\d\d:\d\d)?")
_MASKED = {"b": "BooleanArray", "i": "IntegerArray", "u": "IntegerArray", "f": "FloatingArray"}
_TO_TEXT = 'astype("string")'
_CATEGORIES_TO_TEXT = "cat.rename_categories(str)"
_ESCAPE_SURROGATES = (
    'map(lambda cell: str(cell).encode(errors="backslashreplace").decode(), na_action="ignore")'
)
_name_of = lru_cache(256)(str)

# --- writing --------------------------------------------------------------------------------------


def write_column(array: Any, writer: Output) -> list[Any]:
    """Return the form of an array of NumPy or pandas. Raise Unsendable with a conversion."""
    numpy, pandas, dtype = library("numpy"), library("pandas"), array.dtype
    if isinstance(dtype, numpy.dtype):
        if dtype.kind == "O":
            return ["objects", "object", _cells(array.reshape(-1).tolist(), writer)]
        if is_number(dtype):
            return ["numbers", _name_of(dtype), dtype.str, writer.memory(numpy.asarray(array))]
    elif isinstance(dtype, pandas.StringDtype):
        if dtype.storage != "python":
            return ["joined", dtype.name, *_write_joined(array.__arrow_array__(), writer)]
        return ["texts", dtype.name, _cells(array.to_numpy(object, na_value=None).tolist(), writer)]
    elif isinstance(dtype, pandas.DatetimeTZDtype):
        if zone := _zone_name(dtype.tz):
            times = write_column(array.asi8.view(f"M8[{dtype.unit}]"), writer)
            return ["zoned", str(dtype), times, zone]
    elif type(array).__name__ in _MASKED.values():
        numbers = array.to_numpy(dtype.numpy_dtype, na_value=dtype.numpy_dtype.type(0))
        return ["masked", dtype.name, write_column(numbers, writer), writer.memory(array.isna())]
    elif isinstance(dtype, pandas.PeriodDtype) and _PERIOD.fullmatch(dtype.name):
        texts = {one.ordinal: str(one) for one in array.reshape(-1).dropna().unique()}
        return ["periods", dtype.name, write_column(array.asi8, writer), texts]
    elif isinstance(dtype, pandas.CategoricalDtype):
        try:
            labels = write_axis(dtype.categories, writer)
        except Unsendable as error:
            problem, _, way = error.problem.rpartition(" convert it with ")
            way = way if way == _ESCAPE_SURROGATES else _CATEGORIES_TO_TEXT
            problem = problem or f"{error.problem}, or"
            raise Unsendable(f"{problem} convert it with {way}", error.kind) from None
        return ["categories", "category", write_column(array.codes, writer), labels, dtype.ordered]
    elif isinstance(dtype, pandas.IntervalDtype):
        with suppress(Unsendable):
            sides = [write_axis(side, writer) for side in (array.left, array.right)]
            labels = [None if one != one else str(one) for one in array]
            return ["intervals", str(dtype), labels, *sides, array.closed]
    raise Unsendable(f"the dtype {dtype} cannot be sent; convert it with {_conversion(dtype)}")


def _cells(cells: list[Any], writer: Output) -> list[Any]:
    """Return the cells. During the search for a fault, raise Unsendable if one has it."""
    try:
        if writer.is_trial:
            writer.raise_fault(cells)
    except Unsendable as error:
        # ``str()`` escapes the surrogates inside a cell such as a list, but not those of a str.
        is_text = error.problem == SURROGATE and len(error.steps) == 1
        way = _ESCAPE_SURROGATES if is_text else _TO_TEXT
        raise Unsendable(f"{error.problem}; or convert it with {way}", error.kind) from None
    return cells


def _conversion(dtype: Any) -> str:
    """Return the method that makes a column of this dtype sendable, and loses the least."""
    pandas, is_numpy = library("pandas"), isinstance(dtype, library("numpy").dtype)
    if isinstance(dtype, pandas.SparseDtype):
        return "sparse.to_dense()"
    if isinstance(dtype, pandas.DatetimeTZDtype):
        return 'dt.tz_convert("UTC")'
    if isinstance(dtype, pandas.IntervalDtype | pandas.PeriodDtype):
        # Advise categories, because plain strings would sort in another order.
        return f'astype("category").{_CATEGORIES_TO_TEXT}'
    if not is_numpy and not isinstance(dtype, pandas.ArrowDtype):
        return _TO_TEXT
    if dtype.kind in "biuf":
        return 'astype("float64")' if is_numpy else 'convert_dtypes(dtype_backend="numpy_nullable")'
    return "astype(object)"


def _write_joined(chunks: Any, writer: Output) -> tuple[Any, Any, Any]:
    """Return the gaps, the offsets and the UTF-8 of Arrow's strings. A slice still holds the text
    of its parent, and a gap may hold masked text, so both are left out."""
    texts, gaps = chunks.chunk(0) if chunks.num_chunks == 1 else chunks.combine_chunks(), b""
    if texts.null_count:
        gaps, texts = texts.is_null().to_numpy(False).tobytes(), texts.fill_null("")
    _, ends, data = texts.buffers()
    width = 8 if texts.type == library("pyarrow").large_string() else 4
    ends = library("numpy").frombuffer(ends, f"i{width}", len(texts) + 1, texts.offset * width)
    data = from_memory("|u1", data or b"")[ends[0] : ends[-1]]
    if len(data) >= 2**31:
        raise Unsendable("it has more than 2 GiB of text; send it in parts", ValueError)
    return gaps, writer.memory((ends - ends[0]).astype("<i4")), writer.memory(data)


def _zone_name(zone: Any) -> str:
    """Return the name by which the receiver finds a time zone, or "" if it has none."""
    name = getattr(zone, "key", None) or getattr(zone, "zone", None) or str(zone)
    # A fixed offset may be called CET, which is also the name of a zone with summer time.
    is_found = _OFFSET.fullmatch(name) if type(zone) is timezone else _is_known_zone(name)
    return name if is_found else ""


def _is_known_zone(name: str) -> bool:
    return bool(_OFFSET.fullmatch(name) or find_zone(name))


def write_axis(axis: Any, writer: Output) -> list[Any]:
    pandas = library("pandas")
    if type(axis) is pandas.RangeIndex:
        return ["range", axis.name, axis.start, axis.stop, axis.step]
    if type(axis) is pandas.MultiIndex:
        levels = [write_axis(level, writer) for level in axis.levels]
        return ["levels", [*axis.names], levels, [write_column(one, writer) for one in axis.codes]]
    freq = axis.freqstr if isinstance(axis, pandas.DatetimeIndex | pandas.TimedeltaIndex) else None
    if freq and _offset_named(freq) != axis.freq:
        raise Unsendable(f"the frequency {axis.freq!r} has no name; set its freq to None")
    return ["labels", axis.name, write_column(axis._values, writer), freq]


@lru_cache(64)
def _offset_named(name: str) -> Any:
    with suppress(ValueError):  # another version of pandas may not know the name
        return library("pandas").tseries.frequencies.to_offset(name)


# --- reading --------------------------------------------------------------------------------------


def read_column(budget: Budget, form: Any) -> Any:
    """Return the flat array of NumPy or pandas for a form. Raise anything if it is invalid."""
    numpy, pandas = library("numpy"), library("pandas")
    match form:
        case "numbers", _, dtype, memory:
            return from_memory(dtype, memory).copy()
        case "objects", _, list(cells):
            return numpy.fromiter(cells, object, len(cells))
        case "joined", name, gaps, ends, data if dtype := _text_dtype(name, "pyarrow"):
            return dtype.__from_arrow__(_read_joined(gaps, ends, data))
        case "texts" | "joined" as how, name, *parts:
            texts = checked(list, parts[0]) if how == "texts" else values_of(budget, form)
            cells = numpy.fromiter(texts, object, len(texts))
            return pandas.array(cells, _text_dtype(name, "python"), copy=False)
        case "zoned", _, ["numbers", *_] as times, zone if _is_known_zone(zone):
            return pandas.array(read_column(budget, times)).tz_localize("UTC").tz_convert(zone)
        case "masked", _, ["numbers", *_] as numbers, gaps:
            numbers, gaps = read_column(budget, numbers), from_memory("|u1", gaps) != 0
            return getattr(pandas.arrays, _MASKED[numbers.dtype.kind])(numbers, gaps)
        case "periods", name, ["numbers", *_] as ordinals, _ if _PERIOD.fullmatch(name):
            dtype = pandas.PeriodDtype(name)
            return pandas.arrays.PeriodArray(read_column(budget, ordinals), dtype)
        case "categories", _, ["numbers", *_] as codes, labels, ordered:
            dtype = pandas.CategoricalDtype(read_axis(budget, labels), ordered)
            return pandas.Categorical.from_codes(read_column(budget, codes), dtype=dtype)
        case "intervals", _, labels, left, right, closed:
            sides = [read_axis(budget, side, len(labels)) for side in (left, right)]
            return pandas.arrays.IntervalArray.from_arrays(*sides, closed)
    raise ValueError("a column is invalid, or this machine does not know its time zone")


def _read_joined(gaps: Any, ends: Any, data: Any) -> Any:
    arrow, ends = library("pyarrow"), from_memory("<i4", ends).astype("i8")
    valid = library("numpy").packbits(from_memory("|u1", gaps) == 0, bitorder="little")
    buffers = [*map(arrow.py_buffer, (valid, ends, from_memory("|u1", data).copy()))]
    buffers[0] = buffers[0] if len(gaps) else None
    texts = arrow.Array.from_buffers(arrow.large_string(), len(ends) - 1, buffers)
    texts.validate(full=True)
    return texts


@lru_cache(8)
def _text_dtype(name: str, storage: str) -> Any:
    with suppress(ImportError):  # pyarrow is missing
        options = {"na_value": math.nan} if name == "str" else {}
        return library("pandas").StringDtype(storage, **options)


def read_axis(budget: Budget, form: Any, length: int | None = None) -> Any:
    """Return the Index for a form. ``length`` is its length, if the table's data tells that."""
    pandas = library("pandas")
    match form:
        case "range", name, int(start), int(stop), int(step):
            axis = pandas.RangeIndex.from_range(range(start, stop, step), name)
            budget.spend(8 * len(axis) if length is None else 0)  # its size once it is used
        case "levels", names, levels, codes:
            levels = [read_axis(budget, level) for level in levels]
            codes = [read_column(budget, one) for one in codes]
            pandas.MultiIndex(levels, codes)  # this checks the codes, but changes those of NaN
            axis = pandas.MultiIndex(levels, codes, names=names, verify_integrity=False)
        case "labels", name, column, freq:
            array = read_column(budget, column)
            dtype = object if array.dtype == object else None  # or pandas would infer another
            axis = pandas.Index(array, dtype, False, name, tupleize_cols=False)
            if freq:
                axis.freq = _offset_named(freq)
        case _:
            raise ValueError("an axis is invalid")
    if length not in (None, len(axis)):
        raise ValueError(f"an axis has {len(axis)} labels instead of {length}")
    return axis
