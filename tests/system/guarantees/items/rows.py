"""The combinations that are played: any two values of different columns meet in some row."""

from collections.abc import Callable
from typing import NamedTuple

import pytest

from tests.system.guarantees.items.deployment import KINDS, Kind
from tests.system.guarantees.items.events import (
    EVENTS,
    EVENTS_WITH_SHORT_LIMITS,
    hanging_neighbour,
    nothing,
)
from tests.system.guarantees.items.senders import SENDERS


class Row(NamedTuple):
    event: Callable
    kind: Kind
    sender: Callable
    once: bool

    def __str__(self):
        return f"{self.event.__name__}-{self.kind.name}{'-once' if self.once else ''}"


PAIRWISE = [
    Row(event, kind, SENDERS[(e + k) % len(SENDERS)], once=(e + 2 * k) % len(KINDS) in (2, 0))
    for e, event in enumerate(EVENTS)
    for k, kind in enumerate(KINDS)
]


def rows_of(sender):
    """Return its pairwise rows, and one in which it must fill 48 lanes before the first answer."""
    wide = Row(nothing, Kind("many_lanes", lanes=24), sender, once=False)
    rows = [*(row for row in PAIRWISE if row.sender is sender), wide]
    return [pytest.param(row, marks=_marks_of(row)) for row in rows]


def _marks_of(row):
    if row.event is hanging_neighbour and row.kind.lanes > 1:
        return [pytest.mark.real_limits]  # the balancer must notice the blocked event loop
    return [pytest.mark.short_limit] if row.event in EVENTS_WITH_SHORT_LIMITS else []
