"""Events and actions: every reason has its status, and all have slots and are hashable."""

from typing import Any

import pytest

from balancer.protocol.vocabulary import STATUS, Reason
from balancer.router.core import actions, events, timer_events


def test_every_reason_has_its_status() -> None:
    assert set(STATUS) == set(Reason)
    by_status: dict[int, set[str]] = {}
    for reason, status in STATUS.items():
        by_status.setdefault(status, set()).add(reason.value)
    assert by_status == {
        400: {"malformed"},
        404: {"no_route"},
        409: {"duplicate"},
        413: {"too_large"},
        429: {"client_limit"},
        500: {"poisoned"},
        503: {
            "exhausted",
            "no_workers",
            "queue_full",
            "queue_timeout",
            "retry_budget",
            "draining",
            "stream_over",
        },
        504: {"deadline"},
    }


FACTS = {
    one
    for module in (events, timer_events, actions)
    for one in vars(module).values()
    if isinstance(one, type) and issubclass(one, events.Event | actions.Action)
}


@pytest.mark.parametrize("fact", sorted(FACTS, key=lambda one: one.__name__))
def test_events_and_actions_have_slots_and_are_hashable(fact: Any) -> None:
    assert "__slots__" in vars(fact)
    assert fact.__hash__ is not None
