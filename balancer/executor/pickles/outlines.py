"""The outline of a value: as much of its content as two processes can compare quickly."""

from argparse import Namespace
from collections import deque
from enum import Enum
from itertools import islice
from types import NoneType, SimpleNamespace
from typing import Any

from balancer.executor.pickles.pickling import DEFINITIONS
from balancer.system.own_modules import MAIN_NAMES, is_own

PARTS_MAX = 1000
CHARACTERS_MAX = 100_000
_MODULES_OF_VALUES = "datetime", "decimal", "fractions", "pathlib", "re", "uuid"


def outline_of(value: Any) -> tuple[list[str], bool]:
    """Return a text for each part of a value, and whether these tell all of it. They do not if it
    is large, or has a library's object, which counts by its type."""
    texts: list[str] = []
    waiting, is_whole = deque([value]), True
    while waiting and len(texts) < PARTS_MAX:
        kind = type(part := waiting.popleft())
        is_record = is_own(kind.__module__) or issubclass(kind, Namespace | SimpleNamespace)
        if issubclass(kind, str | bytes):
            texts.append(f"{len(part)} {part[:CHARACTERS_MAX]!r}")
            is_whole &= len(part) <= CHARACTERS_MAX
        elif (
            issubclass(kind, NoneType | int | float | Enum) or kind.__module__ in _MODULES_OF_VALUES
        ):
            texts.append(repr(part))
        elif issubclass(kind, DEFINITIONS):
            texts.append(f"{part.__module__ in MAIN_NAMES or part.__module__} {part.__qualname__}")
        elif issubclass(kind, dict | list | tuple | set | frozenset):
            texts.append(f"{kind.__name__} {len(part)}")
            waiting += islice(_items_of(part), PARTS_MAX)
        elif is_record and hasattr(part, "__dict__"):
            texts.append(kind.__name__)
            waiting.append(vars(part))
        else:
            texts.append(kind.__name__)
            is_whole = False
    return texts, is_whole and not waiting


def _items_of(collection: Any) -> Any:
    if isinstance(collection, dict):
        return (part for item in collection.items() for part in item)
    if isinstance(collection, set | frozenset):  # Their order differs between processes.
        return sorted(collection, key=repr) if len(collection) < PARTS_MAX else [object()]
    return collection
