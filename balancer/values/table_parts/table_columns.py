"""Convert one column of a pandas table, or one level of its labels, to a form and back.

A *form* is the dict in which a column is sent. It has ``dtype`` and ``values``, in which a *gap* (a
missing value) is None. Between Python peers, a long column is *packed* instead: its form has only
NumPy arrays of numbers, which are sent as raw memory. The manual describes the forms in
``docs/reference/values.md`` and ``docs/reference/wire-format.md``. A received form is untrusted
data from a peer, so its ``dtype`` only selects among the types that are named here.
"""

import math
import re
from contextlib import suppress
from functools import lru_cache
from typing import Any

import numpy
import pandas

from balancer.values.number_columns import PACKED_ROWS_MIN
from balancer.values.registry import NOT_PLAIN
from balancer.values.runs import Packed
from balancer.values.standard_types import ZONE
from balancer.values.unsendable import Unsendable
from balancer.wire.worker_messages import Packer

Form = dict[str, Any]

TO_TEXT = 'astype("string")'
CATEGORIES_TO_TEXT = "cat.rename_categories(str)"
_INTEGERS = [f"{sign}int{bits}" for sign in ("", "u") for bits in (8, 16, 32, 64)]
_NUMBERS = {"bool", *_INTEGERS, "float16", "float32", "float64", "complex64", "complex128"}
_NULLABLE = {
    "boolean": pandas.arrays.BooleanArray,
    **{name.title().replace("Ui", "UI"): pandas.arrays.IntegerArray for name in _INTEGERS},
    **dict.fromkeys(("Float32", "Float64"), pandas.arrays.FloatingArray),
}
_name_in_numpy = lru_cache(str)
_PERIOD = re.compile(r"period\[[\w-]{1,32}\]", re.ASCII)
_INFINITIES = {"inf": math.inf, "-inf": -math.inf}
_TIME = re.compile(
    rf"(?P<kind>datetime64|timedelta64)\[(?P<unit>[mun]?s)"
    rf"(, (?!dateutil)(?P<zone>UTC[+-]\d\d:\d\d|{ZONE.pattern}))?\]",
    re.ASCII,
)


# --- writing --------------------------------------------------------------------------------------


def array_of(column: Any) -> Any:
    """Return the values of a Series or an Index as an array of NumPy or pandas."""
    if not isinstance(column, pandas.Series | pandas.Index):
        return numpy.asarray(column) if isinstance(column, numpy.ndarray) else column
    is_numpy = isinstance(column.dtype, numpy.dtype) and column.dtype.kind not in "mM"
    return column.to_numpy() if is_numpy else column.array


def write_column(column: Any, is_packed: bool) -> Form:
    """Return the form of an array, Series or flat Index, without its name. Raise Unsendable."""
    array, dtype = array_of(column), column.dtype
    name = _name_in_numpy(dtype) if isinstance(dtype, numpy.dtype) else str(dtype)
    is_packed = is_packed and len(column) >= PACKED_ROWS_MIN
    if isinstance(dtype, pandas.CategoricalDtype):
        fields = _write_categories(array, is_packed)
    elif isinstance(dtype, pandas.StringDtype):
        fields = _write_texts(array)
    elif name in _NUMBERS:
        fields = _write_numbers(array, is_packed)
    elif name in _NULLABLE:
        fields = _write_nullable(array, is_packed)
    elif name == "object":
        fields = _write_objects(array)
    elif _TIME.fullmatch(name) and _is_known_by_name(dtype):
        fields = _write_times(array, is_packed)
    elif _PERIOD.fullmatch(name) and _is_known_by_name(dtype):
        fields = _as_texts(array, is_packed) | {"numbers": array.asi8}
    elif isinstance(dtype, pandas.IntervalDtype):
        fields = _write_intervals(array, is_packed)
    else:
        raise _refusal_of(dtype)
    return {"dtype": name, **fields}


def _is_known_by_name(dtype: Any) -> bool:
    if isinstance(dtype, numpy.dtype):
        return True
    # pandas raises TypeError if it cannot parse the dtype's name, as for a time zone that is a
    # fixed offset with a name such as CEST.
    with suppress(TypeError):
        return bool(pandas.api.types.pandas_dtype(str(dtype)) == dtype)
    return False


def _refusal_of(dtype: Any) -> Unsendable:
    return Unsendable(f"the dtype {dtype} cannot be sent; convert it with {_conversion(dtype)}")


def _conversion(dtype: Any) -> str:
    """Return the method that makes a column of this dtype sendable, and loses the least."""
    if isinstance(dtype, pandas.SparseDtype):
        return "sparse.to_dense()"
    if isinstance(dtype, pandas.DatetimeTZDtype):
        return 'dt.tz_convert("UTC")'
    if isinstance(dtype, numpy.dtype) and dtype.kind in "iufc":
        return f'astype("{dtype.name if dtype.name in _NUMBERS else "float64"}")'
    if isinstance(dtype, pandas.ArrowDtype) and dtype.kind in "biuf":
        return 'convert_dtypes(dtype_backend="numpy_nullable")'
    if isinstance(dtype, pandas.IntervalDtype | pandas.PeriodDtype):
        # Advise categories, because plain strings would sort in another order.
        return f'astype("category").{CATEGORIES_TO_TEXT}'
    return "astype(object)" if isinstance(dtype, numpy.dtype | pandas.ArrowDtype) else TO_TEXT


def _with_gaps(values: Any, gaps: Any) -> list[Any]:
    cells = values.astype(object)
    cells[gaps] = None
    return cells.tolist()  # type: ignore[no-any-return]


def _write_numbers(numbers: Any, is_packed: bool) -> Form:
    if not is_packed and numbers.dtype.kind == "f" and (gaps := numpy.isnan(numbers)).any():
        return {"values": _with_gaps(numbers, gaps)}
    return {"values": numbers}


def _write_nullable(array: Any, is_packed: bool) -> Form:
    kind = array.dtype.numpy_dtype
    numbers, gaps = array.to_numpy(kind, na_value=kind.type(0)), array.isna()
    return (
        {"numbers": numbers, "gaps": gaps} if is_packed else {"values": _with_gaps(numbers, gaps)}
    )


def _write_texts(array: Any) -> Form:
    if array.dtype.storage == "python":
        form = {"values": array.to_numpy(object, na_value=None).tolist()}
    # Convert the Arrow array directly. That already gives None for a gap, and pandas takes five
    # times as long for the same result.
    else:
        form = {"values": array.__arrow_array__().to_numpy().tolist()}
    is_usual = array.dtype == _text_dtype(str(array.dtype), None)
    return form if is_usual else form | {"storage": array.dtype.storage}


def _write_objects(cells: Any) -> Form:
    """Return the form of a column of objects. pandas 2 uses NaN for a missing string. Each NaN is
    sent as None, and ``nan_rows`` lists these rows, so that the reader can restore the NaN."""
    values, gaps = cells.tolist(), pandas.isna(cells).nonzero()[0].tolist()
    nan_rows = [row for row in gaps if isinstance(values[row], float)]
    for row in nan_rows:
        values[row] = None
    return {"values": values, **({"nan_rows": nan_rows} if nan_rows else {})}


def _write_times(array: Any, is_packed: bool) -> Form:
    has_zone = getattr(array, "tz", None) is not None
    times = (array.tz_convert(None) if has_zone else array).to_numpy()
    if is_packed:
        return {"numbers": times.view("int64")}
    if times.dtype.kind == "m":
        return {"values": _with_gaps(times.view("int64"), numpy.isnat(times))}
    texts = numpy.datetime_as_string(times, timezone="UTC" if has_zone else "naive")
    return {"values": _with_gaps(texts, numpy.isnat(times))}


def _as_texts(array: Any, is_packed: bool) -> Form:
    """Return the ``values`` of periods or intervals, as strings. They are only for people and for
    receivers without pandas, so a packed column leaves them out."""
    if is_packed:
        return {}
    return {"values": _with_gaps(_cells([str(one) for one in array]), array.isna())}


def _write_intervals(array: Any, is_packed: bool) -> Form:
    try:
        sides = {side: _write_bounds(getattr(array, side), is_packed) for side in ("left", "right")}
    except Unsendable:
        raise _refusal_of(array.dtype) from None
    return {**_as_texts(array, is_packed), "closed": array.closed, **sides}


def _write_bounds(bounds: Any, is_packed: bool) -> Form:
    """Return the form of the left or the right bounds of intervals. JSON has no infinity, so an
    infinite bound is written as the string "inf" or "-inf"."""
    if not _may_be_bounds(str(bounds.dtype)):
        raise _refusal_of(bounds.dtype)
    form = write_column(bounds, is_packed)
    if not is_packed and bounds.dtype.kind == "f":
        numbers = _with_gaps(bounds.to_numpy(), bounds.isna())
        form["values"] = [str(one) if one in _INFINITIES.values() else one for one in numbers]
    return form


def _may_be_bounds(dtype: str) -> bool:
    return dtype in _NUMBERS or _TIME.fullmatch(dtype) is not None


def _write_categories(array: Any, is_packed: bool) -> Form:
    try:
        categories = write_column(array.categories, is_packed)
    except Unsendable:
        problem = f"categories of the dtype {array.categories.dtype} cannot be sent"
        raise Unsendable(f"{problem}; convert it with {CATEGORIES_TO_TEXT}") from None
    if array.categories.name is not None:
        categories["name"] = array.categories.name
    form = {"categories": categories, "ordered": bool(array.ordered), "codes": array.codes}
    if is_packed:
        return form
    labels = categories["values"]
    labels = [*(labels if type(labels) is list else labels.tolist()), None]  # a gap has the code -1
    values = _cells(labels)[array.codes].tolist()
    # Pack the values now, if they are plain. Otherwise the writer would pack them twice: it first
    # tries to pack the whole form, which fails at the NumPy array of codes.
    with suppress(*NOT_PLAIN):
        values = Packed([Packer(strict_types=True).pack(values)], None)
    return {"values": values, **form}


# --- reading --------------------------------------------------------------------------------------


def read_column(form: Form) -> Any:
    """Return the values of a form as an array of NumPy or pandas. If the form is invalid, raise any
    exception. The array takes at most 16 times the memory that the form had in the payload."""
    name = form["dtype"]
    if name == "category":
        return _read_categories(form)
    if name in ("str", "string"):
        cells, dtype = _cells(form["values"]), _text_dtype(name, form.get("storage"))
        return cells if dtype is object else pandas.array(cells, dtype, copy=False)
    if name in _NUMBERS:
        return _numbers(form["values"], name)
    if name in _NULLABLE:
        return _read_nullable(form, name)
    if name == "object":
        cells = _cells(form["values"])
        if "nan_rows" in form:
            cells[_numbers(form["nan_rows"], "int64")] = math.nan
        return cells
    if found := _TIME.fullmatch(name):
        return _read_times(form, f"{found['kind']}[{found['unit']}]", found["zone"])
    if _PERIOD.fullmatch(name):
        ordinals = _numbers(form["numbers"], "int64")
        return pandas.arrays.PeriodArray(ordinals, dtype=pandas.PeriodDtype(name))
    if name.startswith("interval["):
        left, right = _read_bounds(form["left"]), _read_bounds(form["right"])
        return pandas.arrays.IntervalArray.from_arrays(left, right, form["closed"])
    raise ValueError("the dtype is not supported")


def as_index(array: Any, name: Any) -> Any:
    """Return an Index with the array's own dtype. pandas would infer another one from objects."""
    return pandas.Index(array, array.dtype, name=name, tupleize_cols=False)


def _cells(values: Any) -> Any:
    if type(values) is not list:
        raise TypeError("a column's values are not a list")
    return numpy.fromiter(values, object, len(values))


def _numbers(values: Any, dtype: str) -> Any:
    """Return a received array, or a list of numbers in which None is NaN, as a flat array."""
    if type(values) is list and {*map(type, values)} <= {bool, int, float, type(None)}:
        return numpy.fromiter(values, dtype, len(values))
    if not isinstance(values, numpy.ndarray) or values.ndim != 1 or values.dtype != dtype:
        raise TypeError(f"a column's values are not a flat array of {dtype}")
    return values


def _text_dtype(name: str, storage: Any) -> Any:
    options = {"na_value": math.nan} if name == "str" else {}
    for one in storage, None:
        # pyarrow may be missing here, and pandas before 2.3 has no dtype "str".
        with suppress(ImportError, TypeError):
            return pandas.StringDtype(one, **options)
    return object


def _read_nullable(form: Form, name: str) -> Any:
    if "values" in form:
        cells = _cells(form["values"])
        gaps = numpy.fromiter((one is None for one in cells), bool, len(cells))
        cells[gaps] = 0
        numbers = cells.tolist()
    else:
        numbers, gaps = form["numbers"], _numbers(form["gaps"], "bool")
    return _NULLABLE[name](_numbers(numbers, name.lower().replace("boolean", "bool")), gaps)


def _read_times(form: Form, dtype: str, zone: str | None) -> Any:
    if "values" not in form:
        times = _numbers(form["numbers"], "int64").view(dtype)
    else:
        cells = [one.removesuffix("Z") if type(one) is str else one for one in form["values"]]
        times = _cells(cells).astype(dtype)
    return times if zone is None else pandas.array(times).tz_localize("UTC").tz_convert(zone)


def _read_bounds(form: Form) -> Any:
    if not _may_be_bounds(form["dtype"]):
        raise ValueError("the bounds of intervals are neither numbers nor times")
    if form["dtype"].startswith("float") and type(form["values"]) is list:
        form = form | {"values": [_INFINITIES.get(one, one) for one in form["values"]]}
    return read_column(form)


def _read_categories(form: Form) -> Any:
    codes, categories = form["codes"], form["categories"]
    if not isinstance(codes, numpy.ndarray) or codes.ndim != 1 or categories["dtype"] == "category":
        raise TypeError("the categories or their codes are invalid")
    index = as_index(read_column(categories), categories.get("name"))
    return pandas.Categorical.from_codes(codes, index, form["ordered"] is True)
