"""Digests by which a journal recognises an input, also in another process.

Equal digests mean equal pickles, so ``1``, ``1.0`` and ``True`` differ, and so do two dicts with
their keys in another order: a function could tell them apart.
"""

import hashlib
import pickle
import sys
from contextlib import suppress
from functools import partial
from operator import attrgetter
from pathlib import PosixPath, PurePosixPath
from types import CodeType, FunctionType, SimpleNamespace
from typing import Any

from balancer.system.process.running_program import place_of

PROTOCOL = 5
_PLAIN = frozenset({str, bytes, int, float, bool, type(None), tuple, list, dict})
_BEHAVIOUR = attrgetter("co_code", "co_consts", "co_names", "co_varnames", "co_flags")


def digest_of(value: Any) -> bytes:
    """Return the digest of a value. Raise an exception if it cannot be pickled or has a cycle."""
    hasher = hashlib.blake2b(digest_size=16)
    pickler = _ValuePickler(SimpleNamespace(write=hasher.update), PROTOCOL)
    # Without its memo, a pickle does not depend on which equal parts are the same object.
    pickler.fast = True
    pickler.dump(value)
    return hasher.digest()


def name_of(function: Any) -> str:
    """Return the name of the function that a callable runs, with its module."""
    while isinstance(function, partial):
        function = function.func
    named = function if hasattr(function, "__name__") else type(function)
    return f"{place_of(named)}.{named.__name__}".lstrip(".")


class _ValuePickler(pickle.Pickler):
    def persistent_id(self, value: Any) -> bytes | str | None:
        """Return what stands for a value whose own pickle would not identify it."""
        kind = type(value)
        if kind in _PLAIN:
            return None
        if kind in (set, frozenset):  # their order differs between processes
            return digest_of((kind, sorted(map(digest_of, value))))
        if kind is FunctionType:
            return name_of(value) if _is_importable(value) else digest_of(_definition_of(value))
        if kind is CodeType:
            return digest_of(_BEHAVIOUR(value))
        if kind in (PosixPath, PurePosixPath):  # their pickle depends on how they were joined
            return digest_of((kind.__name__, str(value)))
        if kind.__module__ == "multiprocessing.connection":
            raise TypeError("the pickle of a connection is only the number of a file descriptor")
        return None


def _is_importable(function: FunctionType) -> bool:
    with suppress(AttributeError, KeyError):
        return attrgetter(function.__qualname__)(sys.modules[function.__module__]) is function
    return False


def _definition_of(function: FunctionType) -> tuple[Any, ...]:
    """Return what tells a lambda or a closure from others of the same name."""
    variables = [cell.cell_contents for cell in function.__closure__ or ()]
    return function.__code__, function.__defaults__, function.__kwdefaults__, variables
