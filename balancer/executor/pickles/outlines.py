"""The outline of a value: a hash of as much of its content as two processes can compare quickly."""

from argparse import Namespace
from collections import deque
from collections.abc import Iterable
from enum import Enum
from hashlib import sha256
from types import FunctionType, NoneType, SimpleNamespace
from typing import Any

from balancer.executor.pickles.pickling import DEFINITIONS
from balancer.system.own_modules import MAIN_NAMES, is_own
from balancer.system.used_names import variables_in

PARTS_MAX = 1000
CHARACTERS_MAX = 100_000
_NUMBERS = {NoneType, bool, int, float}
_MODULES_OF_VALUES = "datetime", "decimal", "fractions", "pathlib", "re", "uuid"


def outline_of(value: Any) -> tuple[bytes, bool]:
    """Return the outline, and whether it tells all of the value. It does not if the value is large,
    which counts by its length, or has a library's object, which counts by its type."""
    texts: list[str] = []
    waiting, is_whole = deque([value]), True
    while waiting and len(texts) < PARTS_MAX:
        part = waiting.popleft()
        try:
            text, inner = _described(part)
        except Exception:  # such as for an integer with more digits than ``repr`` gives
            text, inner = "", None
        texts.append(f"{type(part).__name__} {text}")
        waiting += inner or ()
        is_whole &= inner is not None
    return sha256(ascii(texts).encode()).digest(), is_whole and not waiting


def _described(part: Any) -> tuple[str, Iterable[Any] | None]:
    """Return a text for a part, and the parts in it, or None if these are left out."""
    kind = type(part)
    if issubclass(kind, str | bytes):
        return (repr(part), ()) if len(part) <= CHARACTERS_MAX else (str(len(part)), None)
    if issubclass(kind, NoneType | int | float | Enum) or kind.__module__ in _MODULES_OF_VALUES:
        return repr(part), ()
    if kind is FunctionType and "<" in part.__qualname__:  # Many may have this name.
        return str([*part.__code__.co_positions()]), variables_in(part).values()
    if issubclass(kind, DEFINITIONS):
        return f"{part.__module__ in MAIN_NAMES or part.__module__} {part.__qualname__}", ()
    if issubclass(kind, dict | list | tuple | set | frozenset):
        if len(part) > PARTS_MAX:
            return str(len(part)), None
        items = [*part, *part.values()] if issubclass(kind, dict) else [*part]
        if issubclass(kind, set | frozenset):  # Their order differs between processes.
            items.sort(key=repr)
        is_flat = {*map(type, items)} <= _NUMBERS
        return (repr(items), ()) if is_flat else (str(len(part)), items)
    if issubclass(kind, Namespace | SimpleNamespace) or is_own(kind.__module__):
        return "", [object.__getattribute__(part, "__dict__")]  # This runs no ``__getattr__``.
    return "", None
