"""The state that all parts of the core share."""

from balancer.core.default_limits import Limits
from balancer.core.events import Action, RequestId
from balancer.core.pools.pool import Pools
from balancer.core.requests.request_lifecycle import Request
from balancer.core.timers import Timers


class CoreState:
    """The limits, pools, open requests, timers and actions of one core.

    Each part of the core holds this object and reads from it when it needs a value. None keeps a
    copy, so a reload assigns ``limits`` here and nowhere else. Only a running attempt keeps the
    limits with which it began (``AttemptLimits``). A pool's ``limits`` and ``HedgeRules`` are
    derived from these, and a reload derives them again.
    """

    __slots__ = ("actions", "limits", "open_requests", "pools", "timers")

    def __init__(self, limits: Limits, pools: Pools) -> None:
        self.limits = limits
        self.pools = pools
        pools.derive_limits(limits)
        self.open_requests: dict[RequestId, Request] = {}
        """The requests that were accepted and have not ended. Only ``Requests`` changes this."""
        self.timers = Timers(self.open_requests)
        self.actions: list[Action] = []
        """What the balancer must do, in order. The dispatcher takes them after each event."""
