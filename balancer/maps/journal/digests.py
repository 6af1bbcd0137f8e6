"""Digests by which a journal recognises a value, also in another process.

Equal digests mean equal pickles, so ``1``, ``1.0`` and ``True`` differ, and so do two dicts with
their keys in another order: a function could tell them apart.
"""

import hashlib
import pickle
import sys
from collections.abc import Callable
from contextlib import suppress
from functools import partial
from operator import attrgetter
from pathlib import PosixPath, PurePosixPath
from types import CodeType, FunctionType
from typing import Any

from balancer.system.process.running_program import place_of
from balancer.system.used_names import data_of

PROTOCOL = 5
GROWTH_MAX = 100
"""How many times larger a large pickle may get by repeating the parts that a value shares."""
LARGE_BYTES = 4_000_000
SCALARS = frozenset({str, bytes, int, float, bool, type(None)})
PLAIN = SCALARS | {tuple, list, dict}
_BEHAVIOUR = attrgetter("co_code", "co_consts", "co_names", "co_varnames", "co_flags")


class TooLarge(ValueError):
    """Ends a pickle that has grown beyond its limit."""


class ValuePickler(pickle.Pickler):
    """Pickles a value for its digest. ``meet`` gets each function and class in the value."""

    new: NewPickler
    """What has made this pickler."""

    def __init__(self, file: Any, meet: Callable[[Any], object] = id) -> None:
        super().__init__(file, PROTOCOL)
        self._meet = meet

    def persistent_id(self, value: Any) -> Any:
        """Return what stands for a value whose own pickle would not identify it."""
        kind: Any = type(value)
        if kind in PLAIN:
            return None
        # The order of a set differs between processes. But its items cannot be sorted by their
        # digests if they lead back to it.
        if kind in (set, frozenset) and (self.fast or SCALARS.issuperset(map(type, value))):
            return self._digest((kind, sorted(map(self._digest, value))))
        if kind is FunctionType:
            self._meet(value)
            return name_of(value) if is_importable(value) else self._digest(_definition_of(value))
        if issubclass(kind, type) and value.__module__ != "builtins":
            self._meet(value)
            if not is_importable(value):  # such as the class of the rows of ``itertuples``
                return self._digest((value.__qualname__, value.__bases__, data_of(value)))
        if kind is CodeType:
            return self._digest(_BEHAVIOUR(value))
        if kind in (PosixPath, PurePosixPath):  # their pickle depends on how they were joined
            return self._digest((kind.__name__, str(value)))
        if kind.__module__ == "multiprocessing.connection":
            raise TypeError("the pickle of a connection is only the number of a file descriptor")
        return None

    def _digest(self, part: Any) -> bytes:
        return _Hasher(part, self.new).digest(has_memo=False)


NewPickler = Callable[[Any], ValuePickler]


def digest_of(value: Any, new_pickler: NewPickler = ValuePickler) -> bytes | None:
    """Return the digest of a value, or None if it cannot be pickled."""
    try:
        try:
            # Without its memo, a pickle does not depend on which equal parts are the same object.
            return _Hasher(value, new_pickler).digest(has_memo=False)
        except ValueError, RecursionError:  # The value has a cycle, or shares too much.
            return _Hasher(value, new_pickler).digest(has_memo=True)
    except Exception:  # Pickling runs the user's code, which may raise anything.
        return None


class _Hasher:
    """The file into which one value is pickled."""

    def __init__(self, value: Any, new_pickler: NewPickler, bytes_max: int | None = None) -> None:
        self._value, self._new_pickler = value, new_pickler
        self._hash = hashlib.blake2b(digest_size=16)
        self._size_bytes, self._bytes_max = 0, bytes_max
        self._checked_bytes = LARGE_BYTES

    def digest(self, has_memo: bool) -> bytes:
        self._has_memo = has_memo
        pickler = self._new_pickler(self)
        pickler.new, pickler.fast = self._new_pickler, not has_memo
        pickler.dump(self._value)
        return self._hash.digest()

    def write(self, data: Any) -> None:
        self._size_bytes += memoryview(data).nbytes
        if self._bytes_max is not None and self._size_bytes > self._bytes_max:
            raise TooLarge
        if self._size_bytes > self._checked_bytes and not self._has_memo:
            self._checked_bytes = 2 * self._size_bytes
            self._check_growth()
        self._hash.update(data)

    def _check_growth(self) -> None:
        """Raise TooLarge if the whole pickle with a memo is tiny beside what has been written."""
        try:
            _Hasher(self._value, self._new_pickler, self._size_bytes // GROWTH_MAX).digest(True)
        except TooLarge:
            return
        raise TooLarge


def name_of(function: Any) -> str:
    """Return the name of the function that a callable runs, with its module."""
    while isinstance(function, partial):
        function = function.func
    named = function if hasattr(function, "__name__") else type(function)
    return f"{place_of(named)}.{named.__name__}".lstrip(".")


def is_importable(definition: FunctionType | type) -> bool:
    with suppress(AttributeError, KeyError):
        module = sys.modules[definition.__module__]
        return attrgetter(definition.__qualname__)(module) is definition
    return False


def _definition_of(function: FunctionType) -> tuple[Any, ...]:
    """Return what tells a lambda or a closure from others of the same name."""
    variables = [cell.cell_contents for cell in function.__closure__ or ()]
    return function.__code__, function.__defaults__, function.__kwdefaults__, variables
