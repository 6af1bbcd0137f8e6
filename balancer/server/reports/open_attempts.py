"""Remember the failed attempts of open requests, and which of them failed together.

A death, a timeout or a lost link hits all requests of a process at one instant. The first of them
stands for the failure. The others are its *followers*, until they end or fail again: the failure
counts once for the worker, and their log messages are marked as repetitions.
"""

from collections.abc import Sequence

from balancer.core.events import Action, AttemptFailed, AttemptFailure, Hedge, RequestId
from balancer.server.reports.traces import AttemptTrace, continued

_OF_WHOLE_BATCH = {AttemptFailure.DIED, AttemptFailure.TIMEOUT, AttemptFailure.UNDELIVERED}
"""Failures that hit all requests of a worker at once."""


class OpenAttempts:
    """What has happened so far to the requests that are open. Call ``forget`` when one ends."""

    def __init__(self) -> None:
        self._failed: dict[RequestId, tuple[AttemptTrace, ...]] = {}
        """The failed attempts of open requests."""
        self._last_failed_at = 0.0
        self._last_failures: set[tuple[str, int, AttemptFailure]] = set()
        """The processes in which attempts have failed at that instant, and why."""
        self._followers: set[RequestId] = set()
        """Open requests whose latest attempt failed together with that of an earlier one."""
        self._lane_followers: set[RequestId] = set()
        """Those of them that ran in a lane. They may be thousands, so the log only counts them."""

    def failed(self, request: RequestId) -> tuple[AttemptTrace, ...]:
        """Return the attempts of a request that have failed, or were slow and got a hedge."""
        return self._failed.get(request, ())

    def is_follower(self, request: RequestId) -> bool:
        return request in self._followers

    def is_lane_follower(self, request: RequestId) -> bool:
        return request in self._lane_followers

    def add_failure(self, now: float, action: AttemptFailed) -> None:
        """Keep a failed attempt, and decide anew whether its request is a follower."""
        if now != self._last_failed_at:
            self._last_failed_at = now
            self._last_failures.clear()
        request, worker = action.request, action.worker
        failure = worker.slot, worker.incarnation, action.why
        self._followers.discard(request)
        self._lane_followers.discard(request)
        if failure in self._last_failures and action.why in _OF_WHOLE_BATCH:
            self._followers.add(request)
            if worker.lane:
                self._lane_followers.add(request)
        self._last_failures.add(failure)

        started_at = now - action.took_s
        failed = AttemptTrace(worker.slot, action.attempt, started_at, now, action.why.value)
        self._failed[request] = continued(self.failed(request), failed)

    def add_hedge(self, now: float, action: Hedge) -> None:
        """Keep the slow attempt beside which another one starts."""
        slot = action.slow_worker.slot
        forward = action.forward
        started_at = now - action.slow_s
        slow = AttemptTrace(slot, forward.attempt - 1, started_at, now, AttemptFailure.HEDGED.value)
        self._failed[forward.request] = (*self.failed(forward.request), slow)

    def add_ended_stream(self, request: RequestId) -> None:
        """Note that a stream is ended with all others of its process, which share one message."""
        self._lane_followers.add(request)

    def forget(self, request: RequestId) -> None:
        self._followers.discard(request)
        self._lane_followers.discard(request)
        self._failed.pop(request, None)


def count_neighbours(failed: AttemptFailed, following: Sequence[Action]) -> int:
    """Return how many other lanes of the process fail at once, and for the same reason."""
    if not failed.worker.lane or failed.why not in _OF_WHOLE_BATCH:
        return 0
    alike = [one for one in following if type(one) is AttemptFailed and one.why is failed.why]
    return [one.worker[:2] for one in alike].count(failed.worker[:2])
