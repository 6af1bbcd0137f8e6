"""The files that an input names, and the stamps by which a journal notices their changes."""

import gc
import os
import re
import stat
from argparse import Namespace
from collections.abc import Iterable
from functools import lru_cache, partial
from pathlib import PurePath
from types import SimpleNamespace
from typing import Any

from balancer.maps.journal.source_text import is_users

DEPTH_MAX = 5
FEW = 32
"""If a value has more texts than this, only those with a slash or an extension are tried. A list of
words would otherwise cost a system call for each."""
PATH_CHARACTERS_MAX = 1024
_LOOKS_LIKE_PATH = re.compile(r"/|\.\w{1,12}$")
_NUMBERS = {int, float, bool, type(None)}

Stamps = dict[str, tuple[Any, ...]]
"""The stamp of each path that exists: where it is, and for a regular file its size and time."""


def paths_in(value: Any) -> list[str]:
    """Return each text or path in a value that may name a file."""
    if type(value) in _NUMBERS:
        return []
    texts, level, seen = [], [value], set()
    for _ in range(DEPTH_MAX):
        parts, level = level, []
        for part in parts:
            if issubclass(type(part), (str, PurePath)):
                texts.append(str(part))
            elif type(part) not in _NUMBERS and id(part) not in seen:
                seen.add(id(part))
                level += _parts_of(part)
        if not level:
            break
    if len(texts) > FEW:
        texts = [*filter(_LOOKS_LIKE_PATH.search, texts)]
    return [text for text in texts if 0 < len(text) < PATH_CHARACTERS_MAX]


def _parts_of(value: Any) -> Iterable[Any]:
    kind = type(value)
    if issubclass(kind, tuple | list | set | frozenset):
        return [*value]
    if issubclass(kind, dict | frozendict):
        return [*value.values()]
    if (kind.__module__, kind.__name__) == ("pandas", "Series"):  # such as a row of ``iterrows``
        return value.tolist() if value.dtype.kind == "O" else ()
    is_record = issubclass(kind, partial | Namespace | SimpleNamespace) or _is_users(
        kind.__module__
    )
    return gc.get_referents(value) if is_record and not issubclass(kind, type) else ()


_is_users = lru_cache(1024)(is_users)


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
