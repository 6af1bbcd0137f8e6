"""The state that all parts of the core share."""

from balancer.protocol.default_limits import Limits
from balancer.protocol.vocabulary import RequestId, WorkerId
from balancer.router.core.actions import Action
from balancer.router.core.pools.all_pools import Pools
from balancer.router.core.requests.request_lifecycle import Request
from balancer.router.core.timers import Timers


class CoreState:
    """The limits, pools, open requests, timers and pending actions of the core.

    Each part of the core has a reference to this object, and reads a value from it whenever it
    needs the value. No part keeps a copy, so a reload of the configuration only has to assign
    ``limits`` here. There are two exceptions. A request that a worker is already running keeps the
    time limits with which that run began (``AttemptLimits``). And each pool has ``limits`` and
    ``HedgeRules`` that are derived from the limits here, so a reload derives them again.
    """

    __slots__ = ("actions", "killed_runs", "limits", "open_requests", "pools", "timers")

    def __init__(self, limits: Limits, pools: Pools) -> None:
        self.limits = limits
        self.pools = pools
        pools.derive_limits(limits)
        self.open_requests: dict[RequestId, Request] = {}
        """The requests that were accepted and have not ended. Only the class ``Requests`` adds and
        removes them."""
        self.killed_runs: dict[WorkerId, list[bytes]] = {}
        """The call ids of what each process runs that is being killed, until it has ended."""
        self.timers = Timers(self.open_requests)
        self.actions: list[Action] = []
        """What the balancer must do, in order. The parts of the core append their actions, and the
        dispatcher hands the list to the main loop after each event."""
