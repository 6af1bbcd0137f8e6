"""The rows for NumPy's arrays and scalars.

The form of an array is its dtype, its shape and its data. The data is its memory, in C order. Text
has four bytes for each character there, so it is sent as one str. An array of objects, of
``StringDType``, or of text that is mostly padding has a list of its cells instead.
"""

import re
from functools import lru_cache
from typing import Any, NoReturn

from balancer.protocol.values.budget import Budget
from balancer.protocol.values.plain_numbers import (
    DIMENSIONS_MAX,
    NUMBER,
    Numbers,
    nested,
    numbers_in,
)
from balancer.protocol.values.rows import Output, Row, encoded, library
from balancer.protocol.values.unsendable import Unsendable, refusal_of

_TEXT = re.compile(r"[<>|][US][1-9]\d{0,7}")
_PADDING_MAX = 0.75
_TEXT_CELLS = {str, bytes, float, type(None)}


@lru_cache(256)
def is_number(dtype: Any) -> bool:
    return NUMBER.fullmatch(dtype.str) is not None


@lru_cache(256)
def _dtype_named(name: str) -> Any:
    """Return the dtype that a peer names. Those of objects and of records are refused."""
    if not (NUMBER.fullmatch(name) or _TEXT.fullmatch(name)):
        raise ValueError("the dtype is not supported")
    return library("numpy").dtype(name)


def from_memory(dtype: str, memory: Any) -> Any:
    """Return a flat array that shares the memory, and cannot be written."""
    return library("numpy").frombuffer(memory, _dtype_named(dtype))


def _encoding_of(dtype: str) -> str:
    return "utf-32-be" if dtype[0] == ">" else "utf-32-le"


def write_array(array: Any, writer: Output) -> tuple[Any, ...]:
    dtype, shape = array.dtype, [*array.shape]
    if len(shape) > DIMENSIONS_MAX or not (is_number(dtype) or dtype.kind in "OUST"):
        refuse_dtype(array, writer)
    if is_number(dtype):
        return dtype.str, shape, writer.memory(array)
    if dtype.kind in "US":
        text = array.tobytes()
        if dtype.kind == "U":
            text = text.decode(_encoding_of(dtype.str), "surrogatepass")
        if text.count("\0" if dtype.kind == "U" else 0) <= _PADDING_MAX * len(text):
            return dtype.str, shape, text
    options = {key: getattr(dtype, key) for key in ("coerce", "na_object") if hasattr(dtype, key)}
    if not isinstance(options.get("na_object"), str | float | None):
        problem = "the array's na_object must be None, math.nan or a str"
        raise Unsendable(f"{problem}; send astype(StringDType(na_object=None))")
    cells = array.tolist() if writer.is_trial else array.reshape(-1).tolist()
    return dtype.kind if dtype.kind in "OT" else dtype.str, shape, cells, options


def _read_array(reader: Budget, dtype: str, shape: Any, data: Any, options: Any = None) -> Any:
    numpy = library("numpy")
    if type(data) is not list:
        memory = data.encode(_encoding_of(dtype)) if dtype[1] == "U" else data
        return from_memory(dtype, memory).reshape(shape).copy()
    if dtype == "O":
        return numpy.fromiter(data, object, len(data)).reshape(shape)
    if not {*map(type, data)} <= _TEXT_CELLS:
        raise TypeError("the cells of an array are not texts")
    if dtype == "T":
        return numpy.array(data, numpy.dtypes.StringDType(**options)).reshape(shape)
    reader.spend(len(data) * _dtype_named(dtype).itemsize)
    return numpy.array(data, dtype).reshape(shape)


def _plain_array(budget: Budget, dtype: str, shape: Any, data: Any, _: Any = None) -> Any:
    if type(data) is not list:
        if not _TEXT.fullmatch(dtype):
            return Numbers(dtype, shape, data)
        width, padding = int(dtype[2:]), "\0" if dtype[1] == "U" else b"\0"
        data = [data[at : at + width].rstrip(padding) for at in range(0, len(data), width)]
    return nested(budget, data, shape)


def refuse_dtype(value: Any, _: Any) -> NoReturn:
    way = {"f": "astype(float)", "c": "astype(complex)"}.get(value.dtype.kind, "tolist()")
    way = "ravel()" if value.ndim > DIMENSIONS_MAX else way
    raise Unsendable(f"a NumPy value of dtype {value.dtype} cannot be sent; convert it with {way}")


def write_subclass(value: Any, writer: Output) -> Any:
    """Refuse an array of a subclass, which is more than its numbers, unless it goes to a receiver
    that only gets numbers anyway. Also refuse a scalar for which Python has no type."""
    if hasattr(value, "mask"):
        raise Unsendable(
            "a masked array cannot be sent; send tolist(), which has None for each masked item"
        )
    if not isinstance(value, library("numpy").ndarray):
        refuse_dtype(value, writer)
    if not writer.is_plain:
        raise refusal_of(value, "it is more than its numbers: send numpy.asarray() of it")
    return library("numpy").asarray(value)


def write_tensor(value: Any, writer: Output) -> Any:
    if writer.is_request:
        raise refusal_of(value, "it would arrive as a list: send a NumPy array, or its tolist()")
    return encoded(type(value).tolist, value)


def _names(text: str) -> list[str]:
    return [f"numpy.{name}" for name in text.split()]


_INTEGERS = "int8 int16 int32 int64 longlong uint8 uint16 uint32 uint64 ulonglong"
ROWS = [
    Row("numpy.array", _names("ndarray memmap"), write_array, _read_array, _plain_array),
    Row(
        "numpy.time",
        _names("datetime64 timedelta64"),
        lambda value, _: (value.dtype.str, value.tobytes()),
        lambda _, dtype, memory: from_memory(dtype, memory)[0],
        lambda _, dtype, memory: numbers_in(dtype, memory)[0],
    ),
    # Other scalars arrive as Python's values, because sqlite3, for one, stores them as blobs.
    Row("", _names(_INTEGERS), lambda value, _: int(value)),
    Row("", _names("float16 float32 float64"), lambda value, _: float(value)),
    Row("", _names("bool bool_ complex64 complex128 str_ bytes_"), lambda value, _: value.item()),
    Row("", _names("generic"), refuse_dtype),
]
