"""The table of types: for each class that msgpack lacks, how its objects are sent."""

from collections import Counter
from collections.abc import Callable, Mapping, MappingView
from functools import partial
from typing import Any

from msgpack import ExtType

from balancer.protocol.values import arrays, classes, models, registry, standard_types
from balancer.protocol.values.plain_numbers import Numbers
from balancer.protocol.values.rows import (
    ANY_FAULT,
    INVALID,
    Output,
    Row,
    Tag,
    encoded,
    library,
    refuse,
)
from balancer.protocol.values.tabular import pandas_values
from balancer.protocol.values.unsendable import refusal_of
from balancer.protocol.wire.payloads import TAG_CODE

KINDS_MAX = 4096
"""A program may make classes without end, so the cache of their kinds has a limit."""
_ROWS = [*standard_types.ROWS, *models.ROWS, *arrays.ROWS, *pandas_values.ROWS]
_TAGGED = [row for row in _ROWS if row.name]
_BY_CLASS = {cls: row for row in _ROWS for cls in row.classes}


def _tag_of(row: Row) -> Tag:
    """Return what the tag of a row is unpacked as in a Python program."""
    needed, _, name = row.name.rpartition(".")
    if not needed:
        return Tag(name, row.read, INVALID)

    def read_if_installed(reader: Any, *form: Any) -> Any:
        if library(needed):
            return row.read(reader, *form)
        value = row.plain(reader, *form)
        return value.tolist(reader) if type(value) is Numbers else value

    return Tag(name, read_if_installed, ANY_FAULT)


TAGS = {row.name.encode(): _tag_of(row) for row in _TAGGED}
PLAIN_TAGS = {row.name.encode(): Tag(row.name, row.plain, (Exception,)) for row in _TAGGED}


def kind_of(cls: type) -> registry.Kind:
    """Return the tag, ``write`` and ``plain`` for a class, and keep them for the next time."""
    if len(registry.kinds) > KINDS_MAX:
        registry.kinds.clear()
    row = _row_for(cls)
    tag = ExtType(TAG_CODE, row.name.encode()) if row.name else None
    return registry.kinds.setdefault(cls, (tag, row.write, row.plain))


def _row_for(cls: type) -> Row:
    if row := classes.row_with_encoder(cls) or _listed_row(cls) or classes.row_for(cls):
        return row
    if issubclass(cls, Mapping) and not issubclass(cls, Counter):
        return Row("", (), _as_dict)
    if issubclass(cls, MappingView):
        return Row("", (), lambda value, _: [*value])
    if dump := getattr(cls, "model_dump", None):
        return Row("", (), lambda value, _: encoded(dump, value))
    for base in cls.__mro__[1:]:
        if row := _listed_row(base):
            if row.write in (arrays.write_array, arrays.refuse_dtype):
                return Row("", (), arrays.write_subclass)
            is_table = row.name in ("pandas.DataFrame", "pandas.Series")
            return row if is_table else row._replace(write=partial(_as_base, base, row.write))
    # An object that also has ``to_dict`` is refused, because its list would lack the labels.
    is_tensor = hasattr(cls, "tolist") and not hasattr(cls, "to_dict")
    return Row("", (), arrays.write_tensor if is_tensor else refuse)


def _listed_row(cls: type) -> Row | None:
    return _BY_CLASS.get(cls) or _BY_CLASS.get(f"{cls.__module__.partition('.')[0]}.{cls.__name__}")


def _as_base(base: type, write: Callable[[Any, Any], Any], value: Any, writer: Output) -> Any:
    """Write an object as its base class, if it holds nothing more than that."""
    state: Any = None if writer.is_plain else object.__getstate__(value)
    attributes, slots = state if type(state) is tuple else (state, ())
    if attributes or not all(hasattr(base, name) for name in slots):
        raise refusal_of(value, f"it would lose its attributes: convert it to a {base.__name__}")
    return write(value, writer)


def _as_dict(value: Any, writer: Output) -> dict[Any, Any]:
    for name in ("getlist", "getall", "get_list"):  # as in the forms and headers of web frameworks
        can_repeat = hasattr(type(value), name) and not writer.is_plain
        if can_repeat and any(len(getattr(value, name)(key)) > 1 for key in value):
            raise refusal_of(value, "a key has several values: send a dict of lists")
    return dict(value.items())
