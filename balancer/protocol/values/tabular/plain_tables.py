"""Make the plain form of a pandas table from its form (see ``table_columns.py``), without pandas.

It has each row's own labels, so the unused categories and labels of a slice are not in it.
"""

import math
from collections import Counter
from itertools import pairwise
from typing import Any

from msgpack import packb

from balancer.protocol.values.budget import Budget, Packable
from balancer.protocol.values.plain_numbers import numbers_in

_INT_BYTES = 40


def values_of(budget: Budget, column: Any) -> list[Any]:
    """Return the plain form of each cell of a column. A missing value is None."""
    match column:
        case "numbers", _, dtype, memory:
            cells = numbers_in(dtype, memory)
            return [None if one != one else one for one in cells] if dtype[1] == "f" else cells
        case "objects" | "texts" | "intervals", _, list(cells), *_:
            return [*map(_none_for_nan, cells)]
        case "joined", _, gaps, ends, data:
            data, ends = bytes(memoryview(data)), numbers_in("<i4", ends)
            if ends != sorted(ends) or ends[0]:
                raise ValueError("the offsets of a column are invalid")
            cells = [data[start:end].decode() for start, end in pairwise(ends)]
            return _with_gaps(cells, gaps) if len(gaps) else cells
        case "zoned", _, ["numbers", _, dtype, memory], _:
            return numbers_in(dtype, memory, "Z")
        case "masked", _, ["numbers", *_] as numbers, gaps:
            return _with_gaps(values_of(budget, numbers), gaps)
        case "periods", _, ordinals, dict(texts):
            return _looked_up(budget, ordinals, texts)
        case "categories", _, codes, labels, _:
            return _looked_up(budget, codes, dict(enumerate(labels_of(budget, labels))))
    raise ValueError("a column is invalid")


def _none_for_nan(cell: Any) -> Any:
    if type(cell) is tuple:
        return tuple(map(_none_for_nan, cell))
    return None if isinstance(cell, float) and cell != cell else cell


def _with_gaps(cells: list[Any], gaps: Any) -> list[Any]:
    return [None if gap else one for one, gap in zip(cells, memoryview(gaps), strict=True)]


def _looked_up(budget: Budget, column: Any, labels: dict[int, Any]) -> list[Any]:
    codes = values_of(budget, column)
    if budget.room_bytes < math.inf:  # one byte can stand for a long label
        for code, count in Counter(codes).items():
            budget.spend(count * _size_of(labels.get(code), budget))
    return [*map(labels.get, codes)]


def _size_of(label: Any, budget: Budget) -> int:
    def stand_in(part: Any) -> Any:
        return part.pack(budget) if isinstance(part, Packable) else None

    return len(packb(label, default=stand_in))


def labels_of(budget: Budget, form: Any) -> list[Any]:
    """Return the plain form of each label of an axis."""
    match _plain_axis(budget, form):
        case {"range": numbers}:
            budget.spend(_INT_BYTES * len(range(*numbers)))
            return [*range(*numbers)]
        case {"levels": levels}:
            return [*zip(*[one["values"] for one in levels], strict=True)]
        case axis:
            return [*axis["values"]]


def _plain_axis(budget: Budget, form: Any) -> dict[str, Any]:
    match form:
        case "range", name, *numbers:
            return {"name": _none_for_nan(name), "range": numbers}
        case "levels", names, levels, codes:
            parts = zip(names, levels, codes, strict=True)
            return {"levels": [_plain_level(budget, *one) for one in parts]}
    return _named(form[1], form[2][1], values_of(budget, form[2]))


def _plain_level(budget: Budget, name: Any, level: Any, codes: Any) -> dict[str, Any]:
    values = _looked_up(budget, codes, dict(enumerate(labels_of(budget, level))))
    return _named(name, "int64" if level[0] == "range" else level[2][1], values)


def _named(name: Any, dtype: str, values: list[Any]) -> dict[str, Any]:
    return {"name": _none_for_nan(name), "dtype": f"{dtype:.200}", "values": values}


def count_columns(blocks: Any) -> int:
    """Return the number of a frame's columns, and check that each is in exactly one block."""
    places = sorted(at for block in blocks for at in block[0])
    if places != [*range(len(places))] or not all(block[0] for block in blocks):
        raise ValueError("the places of the columns are invalid")
    return len(places)


def plain_frame(budget: Budget, blocks: Any, index: Any, header: Any, names: Any, *_: Any) -> Any:
    names = names or labels_of(budget, header)
    columns: list[Any] = [None] * count_columns(blocks)
    for places, column in blocks:
        cells = values_of(budget, column)
        rows = len(cells) // len(places)
        budget.spend(len(places) * len(column[1]))
        for number, at in enumerate(places):
            columns[at] = _named(names[at], column[1], cells[number * rows : (number + 1) * rows])
    axes = {"index": _plain_axis(budget, index), "header": _plain_axis(budget, header)}
    return {"columns": columns, **axes}


def plain_series(budget: Budget, name: Any, column: Any, index: Any, *_: Any) -> dict[str, Any]:
    values = values_of(budget, column)
    return _named(name, column[1], values) | {"index": _plain_axis(budget, index)}
