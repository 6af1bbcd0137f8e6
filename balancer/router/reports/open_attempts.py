"""Remember the failed attempts of open requests, and which of them failed together.

A worker process may have several requests at once: in a batch, or in its lanes. A death or a lost
connection then hits all of them at the same instant, and so does the timeout of a batch. The first
of these requests stands for the failure. The others are called its *followers*, until they end or
fail again. The worker's death is counted only once, and the log messages of followers are marked as
repetitions.
"""

from collections.abc import Iterable, Sequence

from balancer.protocol.vocabulary import TRIED_MAX, AttemptFailure, RequestId, UnfinishedAttempt
from balancer.router.core import actions as act
from balancer.router.reports.traces import AttemptTrace

_FAILURES_OF_WHOLE_WORKER = {
    AttemptFailure.DIED,
    AttemptFailure.TIMEOUT,
    AttemptFailure.UNDELIVERED,
}
"""Failures that can hit all requests of a worker at once."""


class OpenAttempts:
    """What has happened so far to the requests that are open. Call ``forget`` when one ends."""

    def __init__(self) -> None:
        self._failed: dict[RequestId, tuple[AttemptTrace, ...]] = {}
        """The latest failed attempts of each open request, oldest first."""
        self._last_failed_at = 0.0
        self._last_failures: set[tuple[str, int, AttemptFailure]] = set()
        """The failures at the instant ``_last_failed_at``, each as the worker's name, the number of
        its process and the kind of failure. A further request with the same failure is a follower,
        if that kind of failure can hit a whole worker."""
        self._followers: set[RequestId] = set()
        """The open requests whose latest attempt failed together with that of another request,
        which was reported first."""
        self._lane_followers: set[RequestId] = set()
        """The followers that ran in a lane. One process may have thousands of them, so the log
        gives only their number, and not a line for each. ``add_ended_stream`` also adds streams
        here."""

    def failed(self, request: RequestId) -> tuple[AttemptTrace, ...]:
        """Return the attempts of a request that have failed. This includes attempts that were so
        slow that the request was also sent to a second worker (hedged)."""
        return self._failed.get(request, ())

    def all_of(
        self, request: RequestId, unfinished: Iterable[UnfinishedAttempt], ended_at: float | None
    ) -> tuple[AttemptTrace, ...]:
        """Return the failed attempts of a request, and then its ``unfinished`` ones.

        ``ended_at`` is the end of the request, or None if it is open. After the end, an unfinished
        attempt that is already listed as slow is not listed again.
        """
        attempts = self.failed(request)
        for worker, number, started_at in unfinished:
            if ended_at is None or all(one.attempt != number for one in attempts):
                attempts += (AttemptTrace(worker.slot, number, started_at, ended_at, "running"),)
        return attempts

    def is_follower(self, request: RequestId) -> bool:
        return request in self._followers

    def is_lane_follower(self, request: RequestId) -> bool:
        return request in self._lane_followers

    def add_failure(self, now: float, action: act.AttemptFailed) -> None:
        """Keep a failed attempt, and decide anew whether its request is a follower."""
        if now != self._last_failed_at:
            self._last_failed_at = now
            self._last_failures.clear()
        request, worker = action.request, action.worker
        failure = worker.slot, worker.incarnation, action.why
        self._followers.discard(request)
        self._lane_followers.discard(request)
        if failure in self._last_failures and action.why in _FAILURES_OF_WHOLE_WORKER:
            self._followers.add(request)
            if worker.lane:
                self._lane_followers.add(request)
        self._last_failures.add(failure)

        started_at = now - action.took_s
        failed = AttemptTrace(
            worker.slot, action.attempt, started_at, now, action.why.value, action.exit
        )
        self._failed[request] = (*self.failed(request), failed)[-TRIED_MAX:]

    def add_hedge(self, now: float, action: act.Hedge) -> None:
        """Record a hedge: an attempt is so slow that the request also goes to a second worker. The
        slow attempt is kept among the failed ones."""
        slot = action.slow_worker.slot
        forward = action.forward
        started_at = now - action.slow_s
        slow = AttemptTrace(slot, forward.attempt - 1, started_at, now, AttemptFailure.HEDGED.value)
        self._failed[forward.request] = (*self.failed(forward.request), slow)

    def add_ended_stream(self, request: RequestId) -> None:
        """Record that a stream is ended because its worker process is to stop. All streams of the
        process share one log message, so this stream is treated as a follower, and gets none."""
        self._lane_followers.add(request)

    def forget(self, request: RequestId) -> None:
        self._followers.discard(request)
        self._lane_followers.discard(request)
        self._failed.pop(request, None)


def count_neighbours(failed: act.AttemptFailed, following: Sequence[act.Action]) -> int:
    """Return how many other requests in the lanes of the same worker process fail together with
    this attempt, and for the same reason. ``following`` are the later actions of the same event."""
    if not failed.worker.lane or failed.why not in _FAILURES_OF_WHOLE_WORKER:
        return 0
    alike = [one for one in following if type(one) is act.AttemptFailed and one.why is failed.why]
    return [one.worker[:2] for one in alike].count(failed.worker[:2])
