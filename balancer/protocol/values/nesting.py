"""Notice early that a value contains itself.

msgpack notices that only after it has packed the value about a thousand times.
"""

from collections import deque
from collections.abc import Callable, Sequence
from functools import lru_cache
from gc import is_tracked
from typing import Any

from balancer.protocol.values.registry import by_class

TOO_DEEP = "the value is nested too deeply, or contains itself; send a flat list"
LEVELS_MAX = 1100
"""More levels of nesting than msgpack can pack."""
PARTS_MAX = 128
"""The most items of one container that ``seems_endless`` examines."""
CONTAINERS_MAX = 32
"""The most containers at one level of nesting that ``seems_endless`` looks into."""


def seems_endless(value: Any) -> bool:
    """Return True if a value is nested more deeply than msgpack allows, as any value that contains
    itself is.

    This check runs for every value that is sent, so it must be cheap: of a large container or a
    wide level, it follows only the first and the last items. If it misses a cycle, msgpack still
    refuses the value.
    """
    level, depth = [value], 0
    while level and depth < LEVELS_MAX:
        below: list[Any] = []
        for one in level:
            if type(one) is dict:
                one = [*one.values()]  # a copy, because another thread may change the dict
            elif type(one) is not list and type(one) is not tuple:
                one = _parts_getter(type(one))(one)  # type: ignore[arg-type]
            below += filter(is_tracked, one if len(one) <= PARTS_MAX else _ends_of(one, PARTS_MAX))
        level = below if len(below) <= CONTAINERS_MAX else _ends_of(below, CONTAINERS_MAX)
        depth += 1
    return bool(level)


@lru_cache(1024)
def _parts_getter(cls: type) -> Callable[[Any], Sequence[Any]]:
    """Return a function that gives the parts that are sent for an object of this class."""
    if cls in by_class and by_class[cls].encode:
        return lambda _: ()
    if issubclass(cls, dict | tuple | deque):
        return lambda one: [*dict.values(one)] if isinstance(one, dict) else [*one]
    fields = getattr(cls, "__pydantic_fields__", None) or getattr(cls, "__dataclass_fields__", {})
    names = [name for name, field in fields.items() if not getattr(field, "exclude", False)]
    return lambda one: [getattr(one, name, None) for name in names]


def _ends_of(parts: Sequence[Any], count: int) -> list[Any]:
    return [*parts[: count // 2], *parts[-count // 2 :]]
