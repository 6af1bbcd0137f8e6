"""Make the plain form of an array's numbers and times from its memory, without NumPy.

A *dtype* is NumPy's string for the type of the items, such as ``<f4``.
"""

import math
import re
import struct
from datetime import date
from functools import lru_cache, partial
from typing import Any

from msgpack import Packer

from balancer.protocol.values.budget import Budget, Packable
from balancer.protocol.wire.encoding import WireError

DIMENSIONS_MAX = 31
_CODES = {
    "b1": "?",
    "i1": "b",
    "i2": "h",
    "i4": "i",
    "i8": "q",
    "u1": "B",
    "u2": "H",
    "u4": "I",
    "u8": "Q",
    "f2": "e",
    "f4": "f",
    "f8": "d",
    "c8": "f",
    "c16": "d",
    "M8": "q",
    "m8": "q",
}
"""The code of the module ``struct`` for each kind of item."""
NUMBER = re.compile(rf"([<>|])({'|'.join(_CODES)})(?:\[([1-9]\d{{0,5}})?([A-Za-z]{{1,2}})\])?")
"""The dtypes of numbers and times: the byte order, the kind, and a time's step and unit."""
_FORMATS = dict(zip("fdBHIQbhiq", range(0xCA, 0xD4), strict=True))
"""For each code, the byte that precedes such a number in msgpack."""
_DIGITS = {"s": 0, "ms": 3, "us": 6, "ns": 9, "ps": 12, "fs": 15, "as": 18}
_NOT_A_TIME = -(2**63)
_FEW_BYTES = 256
_SHORT_ROW_BYTES = 32
_LIST_BYTES = 56


def numbers_in(dtype: str, memory: Any, suffix: str = "") -> list[Any]:
    """Return the plain form of each item in the memory. ``suffix`` ends the text of each date."""
    if (found := NUMBER.fullmatch(dtype)) is None:
        raise ValueError("the dtype is not supported")
    order, kind, step, unit = found.groups()
    count = len(memory) // struct.calcsize(code := _CODES[kind])
    numbers = [*struct.unpack(f"{order.replace('|', '<')}{count}{code}", memory)]
    if kind[0] == "c":
        return [*map(list, zip(numbers[::2], numbers[1::2], strict=True))]
    if kind[0] in "Mm":
        convert = partial(_iso_text, unit, int(step or 1), suffix) if kind[0] == "M" else int
        return [None if one == _NOT_A_TIME else convert(one) for one in numbers]
    return numbers


def _iso_text(unit: str, step: int, suffix: str, count: int) -> str:
    count *= step
    if unit == "Y":
        return f"{1970 + count:04}"
    if unit == "M":
        return f"{1970 + count // 12:04}-{count % 12 + 1:02}"
    if unit in ("W", "D"):
        return _day_text(count * 7 if unit == "W" else count)
    if unit in ("h", "m"):
        return _iso_text("s", 3600 if unit == "h" else 60, "", count)[: -6 if unit == "h" else -3]
    seconds, fraction = divmod(count, 10 ** (digits := _DIGITS[unit]))
    days, second = divmod(seconds, 86400)
    text = f"{_day_text(days)}T{second // 3600:02}:{second // 60 % 60:02}:{second % 60:02}"
    return f"{text}.{fraction:0{digits}}{suffix}" if digits else text + suffix


@lru_cache(4096)
def _day_text(days: int) -> str:
    cycles, days = divmod(days, 146_097)  # the calendar repeats after 400 years
    day = date.fromordinal(date(1970, 1, 1).toordinal() + days)
    return f"{day.year + 400 * cycles:04}-{day:%m-%d}"


def _check_shape(budget: Budget, shape: Any, count: float) -> None:
    if len(shape) > DIMENSIONS_MAX + 1 or not all(type(n) is int and n >= 0 for n in shape):
        raise ValueError("the shape is invalid")
    if math.prod(shape) != count:
        raise ValueError("the array's data does not match its shape")
    for depth in range(1, len(shape)):  # a row takes no room in the payload
        budget.spend(math.prod(shape[:depth]))


def nested(budget: Budget, cells: list[Any], shape: Any) -> Any:
    """Return the cells of an array as nested lists."""
    _check_shape(budget, shape, len(cells))
    for depth in range(len(shape) - 1, 0, -1):
        length, rows = shape[depth], math.prod(shape[:depth])
        budget.spend(0 if cells and length > 1 else _LIST_BYTES * rows)
        cells = [cells[row * length : (row + 1) * length] for row in range(rows)]
    return cells if shape else cells[0]


class Numbers(Packable):
    """An array of numbers or times on its way to the plain form."""

    def __init__(self, dtype: str, shape: Any, memory: Any) -> None:
        self._dtype, self._shape, self._memory = dtype, shape, memoryview(memory)

    def tolist(self, budget: Budget) -> Any:
        return nested(budget, numbers_in(self._dtype, self._memory), self._shape)

    def pack(self, budget: Budget) -> Any:
        try:
            kind = self._dtype[1:]
            code = "" if kind[0] in "Mm" else _CODES[kind]
            if len(self._memory) >= _FEW_BYTES and code not in ("", "e"):
                return self._interleave(budget, code, [*self._shape, *[2] * (kind[0] == "c")])
            return Packer(use_single_float=code in ("e", "f")).pack(self.tolist(budget))
        except WireError:
            raise
        except (ValueError, TypeError, LookupError, struct.error) as error:
            raise WireError("an array has an invalid dtype or shape") from error

    def _interleave(self, budget: Budget, code: str, shape: list[int]) -> Any:
        """Return the msgpack of the numbers, without a Python object for each. ``cell`` is the
        msgpack of one number, and ``offsets`` tells where in it each of its bytes belongs."""
        data, width, head = bytes(self._memory), struct.calcsize(code), Packer().pack_array_header
        _check_shape(budget, shape, len(data) / width)
        if code == "?":
            data, cell, offsets = data.translate(b"\xc2" + 255 * b"\xc3"), b"\0", [0]
        else:
            cell, offsets = bytes((_FORMATS[code], *bytes(width))), [*range(1, 1 + width)]
            offsets = offsets if self._dtype[0] == ">" else offsets[::-1]
        # An image has millions of short rows, too many for a loop. So let the cell cover a row.
        while shape and len(offsets) * shape[-1] <= _SHORT_ROW_BYTES:
            start = len(head(length := shape.pop()))
            offsets = [start + n * len(cell) + at for n in range(length) for at in offsets]
            cell = head(length) + cell * length
        count, size = len(data) // len(offsets), len(cell)
        budget.spend(size * count - len(data))
        packed: Any = bytearray(cell) * count
        for source, at in enumerate(offsets):
            packed[at::size] = data[source :: len(offsets)]
        for length in reversed(shape):
            view, size = memoryview(packed), size * length
            rows = [view[at : at + size] for at in range(0, len(view), size)]
            packed, size = head(length).join([b"", *rows]), size + len(head(length))
        return packed
