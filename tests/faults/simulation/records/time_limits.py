"""The model's rules for time: how long a request has, and when the worker of an attempt is killed.

Both models use them, each with its own record of a request.
"""

from collections.abc import Sequence
from typing import Protocol

from balancer.protocol.default_limits import Limits
from balancer.router.core.events import RequestArrived

_FIRST_WAIT_S = 30.0


class Timed(Protocol):
    """What these rules need of an open request."""

    arrived: RequestArrived
    deadline: float
    timeout_s: float
    failover_s: float


def times_of(arrived: RequestArrived, limits: Limits, now: float) -> tuple[float, float, float]:
    """Return the deadline and the timeout of a new request, and the time that is added to both when
    its first attempt begins."""
    wanted_s, failover_s = arrived.timeout_s, 0.0
    if wanted_s is None:
        wanted_s = wait_s(limits)
        failover_s = limits.deadline_s - wanted_s
    deadline = now + min(wanted_s, limits.deadline_max_s)
    return deadline, deadline - now, failover_s


def wait_s(limits: Limits) -> float:
    """Return how long a request without a timeout may wait for its first attempt."""
    is_default = limits.has_default_deadline
    return min(limits.deadline_s, _FIRST_WAIT_S) if is_default else limits.deadline_s


def add_failover_time(request: Timed) -> None:
    request.deadline += request.failover_s
    request.timeout_s += request.failover_s
    request.failover_s = 0.0


def own_limit_s(request: Timed, limits: Limits) -> float | None:
    """Return the request's own ``try_timeout``, if it counts."""
    own_s = request.arrived.try_timeout_s or 0.0
    return (
        own_s if own_s > (limits.try_timeout_s if request.arrived.only_lengthens else 0) else None
    )


def limit_s(requests: Sequence[Timed], limits: Limits) -> float:
    """Return how long one attempt at these requests may take. A call can extend the cluster's limit
    at most to its timeout. In a batch, that is the timeout of the call with the last deadline."""
    last = max(requests, key=lambda request: request.deadline)
    named_s = [one.timeout_s for one in requests if one.arrived.timeout_s]
    usual_s = max([limits.try_timeout_s, *(named_s if limits.has_default_limit else ())])
    return min(own_limit_s(last, limits) or usual_s, max(limits.try_timeout_s, last.timeout_s))
