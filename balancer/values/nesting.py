"""Look into nested lists, tuples and dicts, for what would make msgpack's own attempts costly.

msgpack does not say which part of a value it has refused, and it notices a value that contains
itself only after packing it about a thousand times.
"""

from collections import OrderedDict, defaultdict
from collections.abc import Callable, Iterator, Sequence
from functools import cache
from gc import is_tracked
from itertools import accumulate
from typing import Any, NamedTuple

from balancer.values.registry import NOT_PLAIN
from balancer.wire.worker_messages import Packer

Pack = Callable[[Any], bytes]
"""A function that packs a value, and refuses it if a part needs a description of its type."""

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


class Refused(NamedTuple):
    """A container that msgpack refuses. The record keeps it alive, so that its id stays unique."""

    container: Any
    levels: float
    """How many containers lead from it to its deepest refused part, itself included."""


def is_plain(value: Any, pack: Pack) -> bool:
    try:
        pack(value)
    except NOT_PLAIN:
        return False
    return True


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
            for one in parts if len(parts) <= PARTS_MAX else _ends_of(parts, PARTS_MAX):
                if type(one) in _CONTAINERS and is_tracked(one):
                    below.append(one)
        if not below:
            return
        level = below if len(below) <= CONTAINERS_MAX else _ends_of(below, CONTAINERS_MAX)
    raise ContainsItself


def _ends_of(parts: Sequence[Any], count: int) -> list[Any]:
    return [*parts[: count // 2], *parts[-count // 2 :]]


def refused_containers(value: Any, pack: Pack) -> dict[int, Refused]:
    """Return by id the containers in a value that ``pack`` refuses. Each part is packed once."""
    takes_subclasses = is_plain((), pack)

    def is_container(kind: type) -> bool:
        return issubclass(kind, dict | list | tuple) if takes_subclasses else kind in (dict, list)

    refused: dict[int, Refused] = {}
    heights: dict[int, float] = {}
    for container, inner, others in _inside_out(value, is_container):
        height = 1 + max((heights.get(id(one), float("inf")) for one in inner), default=0)
        heights[id(container)] = height
        below = [refused[id(one)].levels for one in inner if id(one) in refused]
        if height > _height_max():
            refused[id(container)] = Refused(container, height)
        elif below or not is_plain(others, pack):
            refused[id(container)] = Refused(container, 1 + max(below, default=0))
    return refused


def _inside_out(
    value: Any, is_container: Callable[[type], bool]
) -> Iterator[tuple[Any, list[Any], list[Any]]]:
    """Yield each container once, with the containers directly in it and its other parts. It comes
    after those containers, unless they lead back to it. Any depth is fine."""
    seen: set[int] = set()
    stack: list[tuple[Any, Any]] = [(value, None)] if is_container(type(value)) else []
    while stack:
        container, parts = stack.pop()
        if parts is not None:
            yield container, *parts
        elif id(container) not in seen:
            seen.add(id(container))
            parts = _split(container, is_container)
            stack += (container, parts), *((one, None) for one in parts[0])


def _split(container: Any, is_container: Callable[[type], bool]) -> tuple[list[Any], list[Any]]:
    parts = [*container, *container.values()] if isinstance(container, dict) else [*container]
    if not (kinds := {*filter(is_container, {*map(type, parts)})}):
        return [], parts
    inner = [one for one in parts if type(one) in kinds]
    return inner, [one for one in parts if type(one) not in kinds]


@cache
def _height_max() -> int:
    """Return how many nested containers msgpack packs at most. That depends on its version."""
    from bisect import bisect  # few workers get here

    nested: list[Any] = [
        *accumulate(_BEYOND_MSGPACK, lambda inner, _: [inner], initial=list[Any]())
    ]
    return bisect(nested, False, key=lambda one: not is_plain(one, Packer().pack))
