"""Notice early that a value contains itself.

msgpack notices that only after it has packed the value about a thousand times.
"""

from collections import OrderedDict, defaultdict
from collections.abc import Sequence
from gc import is_tracked
from typing import Any

PARTS_MAX = 128
"""The most parts of one container that the quick look for a cycle sees."""
CONTAINERS_MAX = 32
"""The most containers of one level that it looks into."""
_BEYOND_MSGPACK = range(1100)
"""More levels than any version of msgpack packs."""
_SEQUENCES = frozenset({list, tuple})
_CONTAINERS = frozenset({dict, list, tuple, OrderedDict, defaultdict})


class ContainsItself(ValueError):
    """It is a ValueError, as msgpack's own error for such a value is."""


def refuse_cycle(value: Any) -> None:
    """Raise ContainsItself if a value's containers lead deeper than msgpack follows them.

    Each value pays for this, so only the first and the last of many parts are followed. If that
    misses a cycle, msgpack refuses the value all the same, only at a higher cost.
    """
    if type(value) not in _CONTAINERS:
        return
    level = [value]
    for _ in _BEYOND_MSGPACK:
        below = []
        for container in level:
            # A copy of a dict's values, because another thread may change the dict meanwhile.
            parts = container if type(container) in _SEQUENCES else [*container.values()]
            followed = parts if len(parts) <= PARTS_MAX else _ends_of(parts, PARTS_MAX)
            for one in filter(is_tracked, followed):
                if type(one) in _CONTAINERS:
                    below.append(one)
        if not below:
            return
        level = below if len(below) <= CONTAINERS_MAX else _ends_of(below, CONTAINERS_MAX)
    raise ContainsItself


def _ends_of(parts: Sequence[Any], count: int) -> list[Any]:
    return [*parts[: count // 2], *parts[-count // 2 :]]
