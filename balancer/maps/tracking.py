"""What a ``map`` with ``journal`` or ``progress`` tells its tracker. It is quick to import."""

import os
from collections.abc import Iterable, Sized
from typing import Any, NamedTuple

JournalPath = str | os.PathLike[str] | None


class Tracking(NamedTuple):
    journal: JournalPath
    progress: bool
    total: int | None
    """The number of inputs, if it is known beforehand."""
    name: str
    """The name of the function. A journal belongs to one name."""
    function: Any
    """The function with all that is bound to it. A result is reused only if this is equal."""


def total_of(iterables: Iterable[Any]) -> int | None:
    """Return the length of the shortest iterable that has a length, or None if none has."""
    return min((len(one) for one in iterables if isinstance(one, Sized)), default=None)
