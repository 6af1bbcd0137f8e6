"""The pickles in which a journal keeps inputs, results and errors.

An input or an error is *dumped* as a pair: a text, and a pickle that may be empty. The text stands
in if the pickle cannot be loaded.
"""

import io
import pickle
import pkgutil
import reprlib
import sys
from collections.abc import Callable
from contextlib import suppress
from typing import Any

import balancer
from balancer.maps.journal.digests import PROTOCOL, SCALARS, TooLarge

RESULT_BYTES_MAX = 990_000_000
"""A row of SQLite may have 1 GB, and also holds the input and its files' stamps."""
INPUT_BYTES_MAX = 10_000
"""Beside its result, a larger input is kept only as a short text."""
TEXT_CHARACTERS_MAX = 1000


class _PublicNames(pickle.Pickler):
    """Pickles this package's classes by their public names, which later releases keep."""

    def reducer_override(self, value: Any) -> Any:
        name = value.__name__ if isinstance(value, type) else ""
        if name in balancer.__all__ and getattr(balancer, name) is value:
            return pkgutil.resolve_name, (f"balancer:{name}",)
        return NotImplemented


class _LimitedFile(io.BytesIO):
    bytes_max = 0

    def write(self, data: Any) -> int:
        view = data.raw() if type(data) is pickle.PickleBuffer else memoryview(data)
        if self.tell() + view.nbytes > self.bytes_max:
            raise TooLarge
        return super().write(view)


class _ShortRepr(reprlib.Repr):
    def repr_bytes(self, value: bytes, level: int) -> str:
        return repr(value[:50]) + ("..." if len(value) > 50 else "")

    repr_bytearray = repr_bytes


_SHORT = _ShortRepr(maxlevel=2, maxstring=200, maxother=200)


def pickle_of(value: Any, bytes_max: int = RESULT_BYTES_MAX) -> bytes:
    """Return the pickle of a value, or no bytes if it has none within the limit."""
    if type(value) in SCALARS and sys.getsizeof(value) < bytes_max // 4:  # This is much quicker.
        return pickled_data(value)
    file = _LimitedFile()
    file.bytes_max = bytes_max
    try:
        _PublicNames(file, PROTOCOL).dump(value)
    except Exception:  # Pickling runs the user's code, which may raise anything.
        return b""
    return file.getvalue()


def pickled_data(value: Any) -> bytes:
    """Return the pickle of a value that has only Python's own types."""
    return pickle.dumps(value, PROTOCOL)


def load(pickled: bytes, default: Any) -> Any:
    try:
        return unpickled(pickled)
    except Exception:  # Unpickling runs the user's code, which may raise anything.
        return default


def unpickled(pickled: bytes) -> Any:
    return pickle.loads(pickled)  # noqa: S301


def dump(value: Any) -> bytes:
    """Dump a failed input or its error, which share a row."""
    pair = _text_of(value, repr), pickle_of(value, RESULT_BYTES_MAX // 2)
    return pickled_data(pair)


def dump_briefly(given: Any) -> tuple[bytes, bool]:
    """Dump an input, and return whether the dump has all of it."""
    pickled = pickle_of(given, INPUT_BYTES_MAX)
    # The ``repr`` of a small table takes longer than a short call.
    text = f"<{type(given).__name__}>" if pickled else _text_of(given, _SHORT.repr)
    return pickled_data((text, pickled)), bool(pickled)


def undump(dumped: bytes, from_text: Callable[[str], Any] = str) -> Any:
    text, pickled = unpickled(dumped)
    return load(pickled, from_text(text))


def _text_of(value: Any, text_of: Callable[[Any], str]) -> str:
    with suppress(Exception):  # A ``repr`` is the user's code.
        return text_of(value)[:TEXT_CHARACTERS_MAX]
    return object.__repr__(value)
