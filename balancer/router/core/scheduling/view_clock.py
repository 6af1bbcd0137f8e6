"""Suspend the default time limit of a handler while it calls its own cluster.

A handler, such as a view of a web application, may send inner calls to other pools of the same
cluster, for example to run a slow machine-learning model. A handler that waits for such a call does
not hang, and must still be there when that call has failed over.

So its attempt does not time out while an inner call is open, and its limit starts again when the
last such call ends. The attempt never gets more than the request's whole timeout. If the user has
set a ``try_timeout`` for the pool or the request, that limit is never suspended.
"""

from math import inf

from balancer.router.core.core_state import CoreState
from balancer.router.core.pools.pool import Worker
from balancer.router.core.requests.open_calls import OpenCalls
from balancer.router.core.scheduling.attempts import Attempts
from balancer.router.core.time_limits import times_out_at


class ViewClock:
    """Moves the instant at which an attempt times out, when a call begins or ends."""

    def __init__(self, core: CoreState, calls: OpenCalls, attempts: Attempts) -> None:
        self._core = core
        self._calls = calls
        self._attempts = attempts

    def follow_calls(self, now: float) -> None:
        """Stop or restart the limits of the requests whose calls have begun or ended just now."""
        for outer, is_waiting in self._calls.take_changes():
            if (request := self._core.open_requests.get(outer)) is None:
                continue
            for worker_id in filter(request.runs.is_tried_by, request.runs.workers):
                if (worker := self._core.pools.find(worker_id)) is not None:
                    self._set_limit(worker, is_waiting, now)

    def _set_limit(self, worker: Worker, is_waiting: bool, now: float) -> None:
        assignment = worker.assignment
        if assignment is None or not assignment.limits.has_default_limit:
            return
        limits = assignment.limits
        limits.limit_delay_s = inf if is_waiting else now - limits.started_at
        assignment.times_out_at = times_out_at(limits)
        self._attempts.assign(worker, assignment)
