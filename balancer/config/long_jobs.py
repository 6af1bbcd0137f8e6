"""Derive the time limits that the user has left unset from a long ``try_timeout``."""

from collections.abc import Mapping
from typing import Any

from balancer.config.value_types import DURATION_MAX_S
from balancer.core.default_limits import Limits

ATTEMPTS_PER_DEADLINE = 3


def derived_limits(
    settings: Mapping[str, Any], try_timeout_s: float, call_timeout_s: float = 0.0
) -> dict[str, float]:
    """Return defaults, by option name, that leave room for the longest ``try_timeout`` of all
    pools. ``call_timeout_s`` is a timeout that calls are known to ask for."""
    usual = Limits()
    derived = {}
    deadline_s = settings.get("deadline", usual.deadline_s)
    if try_timeout_s >= usual.deadline_s and "deadline" not in settings:
        most_s = settings.get("deadline_max", DURATION_MAX_S)
        deadline_s = min(ATTEMPTS_PER_DEADLINE * try_timeout_s, most_s)
        derived = {"deadline": deadline_s, "drain_timeout": deadline_s}
    wanted_s = max(usual.deadline_max_s, deadline_s, call_timeout_s)
    return {**derived, "deadline_max": float(min(wanted_s, DURATION_MAX_S))}
