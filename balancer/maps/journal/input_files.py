"""The files that an input names, and the stamps by which a journal notices their changes."""

import os
import stat
from argparse import Namespace
from collections.abc import Collection, Iterable, Iterator
from dataclasses import fields, is_dataclass
from types import SimpleNamespace
from typing import Any

DEPTH_MAX = 4
FEW = 32
"""In a collection with more items than this, only texts with a dot or a slash are tried. A list of
words would otherwise cost a system call for each."""
PATH_CHARACTERS_MAX = 1024

Stamps = dict[str, tuple[Any, ...]]
"""The stamp of each path that exists: where it is, and for a regular file its size and time."""


def paths_in(value: Any, is_shared: bool = False, depth: int = DEPTH_MAX) -> Iterator[str]:
    """Yield each text or path in a value that may name a file. If all calls share the value, skip
    its long collections, because each call would look at all their files."""
    if isinstance(value, str):
        if 0 < len(value) < PATH_CHARACTERS_MAX:
            yield value
    elif isinstance(value, os.PathLike):
        yield os.fsdecode(value)
    elif depth:
        parts = _parts_of(value)
        if len(parts) > FEW:
            parts = () if is_shared else [one for one in parts if _may_hold_a_path(one)]
        for part in parts:
            yield from paths_in(part, is_shared, depth - 1)


def _parts_of(value: Any) -> Collection[Any]:
    if isinstance(value, tuple | list | set | frozenset):
        return value
    if isinstance(value, dict):
        return value.values()
    if is_dataclass(kind := type(value)):
        return [getattr(value, one.name, None) for one in fields(value)]
    is_record = issubclass(kind, Namespace | SimpleNamespace) or hasattr(kind, "model_fields")
    return vars(value).values() if is_record else ()


def _may_hold_a_path(value: Any) -> bool:
    return ("." in value or "/" in value) if type(value) is str else type(value) not in (int, float)


def stamps_of(paths: Iterable[str], directory: str, way: str) -> Stamps:
    """Return the stamps of the paths that exist.

    ``directory`` is that of relative paths, and ``way`` leads to it from the journal. So a file of
    the same name in another folder differs, and the files of a moved project do not.
    """
    stamps = {}
    for path in paths:
        is_absolute = path.startswith("/")
        try:
            found = os.stat(path if is_absolute else f"{directory}/{path}")
        except OSError, ValueError:
            continue
        state = (found.st_size, found.st_mtime_ns) if stat.S_ISREG(found.st_mode) else ()
        stamps[path] = ("" if is_absolute else way, *state)
    return stamps


def differing(then: Stamps, now: Stamps) -> list[str]:
    """Return the paths whose files have changed, appeared or disappeared."""
    return [] if then == now else [path for path in then | now if then.get(path) != now.get(path)]


def younger(now: Stamps, than_ns: int) -> list[str]:
    """Return the paths whose files have changed after a time."""
    return [path for path, (_, *state) in now.items() if state and state[1] > than_ns]
