"""Rebuild Python values, such as dates and dataclasses, from msgpack and their type names.

The msgpack and the type names both come from a peer, and are not trusted. Each step reads a part of
the value, so time and memory are bounded by the value's size. A name selects a type from a fixed
table or from the registry, and is never imported.
"""

import dataclasses
from collections.abc import Iterator, Mapping
from enum import Enum
from itertools import chain, repeat
from typing import Any

from balancer.values import registry, standard_types
from balancer.values.writer import DEPTH_MAX
from balancer.wire.encoding import UnpackError, WireError, decode_payload, to_key, unpacker_of
from balancer.wire.raw_arrays import RawArray
from balancer.wire.value_paths import at_place

ARRAY_BYTES_LEAST = 256 * 1024 * 1024
ARRAY_GROWTH_MAX = 16
"""The arrays of a payload may take this multiple of its size in memory, or ARRAY_BYTES_LEAST if
that is more. NumPy pads each text to the width of its array, so a short payload can describe a huge
array."""
PROBLEM_CHARS_MAX = 300
_INVALID = (ValueError, TypeError, LookupError, ArithmeticError, AttributeError, RecursionError)


def read_value(
    types: bytes, plain: memoryview, arrays: Mapping[int, RawArray] | None = None
) -> Any:
    """Rebuild a value from its type description and its plain msgpack. Raise WireError, with the
    place, if they do not match. ``arrays`` are those of a raw payload."""
    reader = _Reader(plain, {**(arrays or {})})
    try:
        value = reader.read(decode_payload(types), 0)
        if reader.unpacker.tell() != len(plain):
            raise WireError("not msgpack: more than one value")
        if reader.arrays:
            raise ValueError("an array has no type")
    except (*_INVALID, UnpackError) as error:
        problem = str(error)[:PROBLEM_CHARS_MAX].encode(errors="replace").decode()
        if not isinstance(error, WireError):
            problem = f"the value does not match its types: {problem}"
        raise WireError(at_place(reader.steps, problem)) from error
    return value


class _Reader:
    def __init__(self, plain: memoryview, arrays: dict[int, RawArray]) -> None:
        self.arrays = arrays
        """The arrays that came as memory and are not read yet, by their offset in ``plain``."""
        self.unpacker = unpacker_of(plain)
        self.steps: list[Any] = []
        """The keys and indexes that lead to the part being read, for error messages."""
        self._plain = plain
        self._array_bytes_left = max(ARRAY_BYTES_LEAST, ARRAY_GROWTH_MAX * len(plain))
        self._keeps_tuples = False
        """True while the content of a registered class is read. Tuples stay tuples there. Elsewhere
        they arrive as lists, except as keys of a map or items of a set."""

    def read(self, description: Any, depth: int) -> Any:
        """Read the next msgpack value, and convert it to the type that ``description`` names."""
        if description is None:
            return decode_payload(self._next_packed())
        if depth > DEPTH_MAX:
            raise WireError("it is nested too deeply")
        name, details = description[0], description[1:4]
        if name in standard_types.READERS:
            return standard_types.READERS[name](self.read(None, depth), *details)
        if name == "map":
            return self._read_map(details[0], details[1], depth + 1)
        if name in ("list", "tuple", "set", "frozenset"):
            return self._collect(name, self._read_items(description[1:], depth + 1))
        if name == "object":
            return self._read_object(details[0], details[1], depth + 1)
        if name == "ndarray" and self.unpacker.tell() in self.arrays:
            return self._read_raw_array(*details)
        if name in ("ndarray", "ndarray_with_missing", "numpy_scalar"):
            return self._read_array(name == "numpy_scalar", *details)
        if name == "object_array":
            return _as_object_array(self.read(details[1], depth + 1), details[0])
        # The type is unknown, perhaps because the writer is a later version. Read the plain value.
        return self.read(None, depth)

    def _next_packed(self) -> memoryview:
        start = self.unpacker.tell()
        self.unpacker.skip()
        return self._plain[start : self.unpacker.tell()]

    def _read_items(self, runs: list[Any], depth: int) -> list[Any]:
        items = []
        for index, description in enumerate(_expand(runs, self.unpacker.read_array_header())):
            self.steps.append(index)
            items.append(self.read(description, depth))
            self.steps.pop()
        return items

    def _collect(self, name: str, items: list[Any]) -> Any:
        if name in ("list", "tuple"):
            return tuple(items) if name == "tuple" and self._keeps_tuples else items
        try:
            return (set if name == "set" else frozenset)(map(to_key, items))
        except (WireError, TypeError):
            # The items cannot be put into a set, as when dataclasses have arrived as dicts. Return
            # the list.
            return items

    def _read_map(self, keys: list[Any], items: list[Any], depth: int) -> dict[Any, Any]:
        count, found = self.unpacker.read_map_header(), {}
        for of_key, of_item in zip(_expand(keys, count), _expand(items, count), strict=True):
            key = self.read(of_key, depth)
            if type(key) is dict:
                raise WireError("a key is an object; call balancer.register_type() at this end")
            self.steps.append(key)
            found[to_key(key)] = self.read(of_item, depth)
            self.steps.pop()
        return found

    def _read_object(self, name: str, description: Any, depth: int) -> Any:
        entry = registry.by_name.get(name)
        outer, self._keeps_tuples = self._keeps_tuples, entry is not None
        form = self.read(description, depth)
        self._keeps_tuples = outer
        if entry is None:
            return form
        try:
            return entry.decode(form) if entry.decode else _from_default_form(entry.cls, form)
        except (Exception, SystemExit) as error:
            raise WireError(f"decoding a {name} raised {type(error).__name__}: {error}") from error

    def _read_raw_array(self, dtype: Any, shape: Any) -> Any:
        raw = self.arrays.pop(self.unpacker.tell())
        self.unpacker.skip()
        if (dtype, shape) != (raw.dtype, raw.shape):
            raise ValueError("its memory has another dtype or shape")
        try:
            from balancer.values.arrays import from_memory
        except ImportError:
            return decode_payload(memoryview(raw.to_plain()))  # NumPy is not installed
        return from_memory(raw)

    def _read_array(self, is_scalar: bool, dtype: Any, shape: Any, options: Any = None) -> Any:
        try:
            from balancer.values.arrays import checked_size_bytes, read_array
        except ImportError:
            return self.read(None, 0)  # NumPy is not installed
        self._array_bytes_left -= checked_size_bytes(dtype, shape)
        if self._array_bytes_left < 0:
            raise WireError("the array needs far more memory than its payload; send tolist()")
        array = read_array(self._next_packed(), dtype, shape, options)
        return array[()] if is_scalar else array


def _as_object_array(rows: Any, shape: Any) -> Any:
    try:
        from balancer.values.arrays import array_of_objects
    except ImportError:
        return rows  # NumPy is not installed
    return array_of_objects(rows, shape)


def _expand(runs: list[Any], count: int) -> Iterator[Any]:
    """Expand run-length encoded type descriptions to one for each of ``count`` items."""
    counts = runs[::2]
    if len(runs) % 2 or sum(counts) != count or min(counts, default=1) < 1:
        raise ValueError(f"it has {count} items")
    return chain.from_iterable(map(repeat, runs[1::2], counts))


def _from_default_form(cls: Any, form: Any) -> Any:
    if issubclass(cls, Enum):
        return cls(form)
    if issubclass(cls, tuple):
        return cls(*form)
    later = {field.name for field in dataclasses.fields(cls) if not field.init}
    value = cls(**{name: item for name, item in form.items() if name not in later})
    for name in later & form.keys():
        object.__setattr__(value, name, form[name])  # the class may be frozen
    return value
