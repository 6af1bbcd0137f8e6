"""Hold back "suspects", requests that may have killed or hung workers, so others go first.

A suspect has hung one worker or killed two. Other retries are served ahead of untried requests. If
suspects were, too, a few could hold a whole pool, because each takes one worker after another.
"""

from collections.abc import Iterable
from typing import NamedTuple

from balancer.core.core_state import CoreState
from balancer.core.events import DeferralEnded, RequestId
from balancer.core.pools.pool import Pool
from balancer.core.pools.worker_states import AT_WORK, State
from balancer.core.requests.request_lifecycle import Request
from balancer.core.timers import Alarm

SHARE = 4
"""Suspects may hold a pool's workers or lanes divided by this number, or one."""
UNUSUAL = 10
"""A worker that is busy for this many times the expected time may hang, too."""
_RESPONSIVE = {State.IDLE, State.EJECTED, *AT_WORK}


def may_kill_last_worker(request: Request, pool: Pool) -> bool:
    """Return True if the request has killed a worker, and the pool has only one left."""
    return bool(request.history.killed_at) and pool.serving == 1


def first_for_last_worker(requests: Iterable[Request], pool: Pool, now: float) -> Request | None:
    """Choose the request for a pool's last usable worker. A request that has killed a worker could
    kill this one, too. So it comes after all others while another worker is starting, and else
    after those that were waiting at the time. Near its deadline it waits no more."""
    waiting = [request for request in requests if not request.waits.is_deferred]
    since = min(
        [one.arrived_at for one in waiting if not one.history.killed_at],
        default=float("inf"),
    )
    if since < float("inf") and any(member.is_ours for member in pool.unavailable().down):
        since = 0.0
    return next(
        (one for one in waiting if one.history.killed_at <= since or one.last_chance_at <= now),
        None,
    )


class Deferral:
    """How long a request that may have killed or hung workers must let other requests go first."""

    __slots__ = ("alarm", "deferred_until", "request", "spares_last_worker_until")

    def __init__(self, request: Request, spares_last_worker_until: float) -> None:
        self.request = request
        self.spares_last_worker_until = spares_last_worker_until
        """Until then the suspect leaves the last idle worker to other requests."""
        self.deferred_until = 0.0
        """Until then it waits for unavailable workers, after that only for other suspects."""
        self.alarm: Alarm | None = None


class Troubles(NamedTuple):
    """Counts of a pool's workers that may be about to hang or die. If there are too many, requests
    that have already killed or hung a worker must wait."""

    suspects: int
    unusual: int
    """Busy for unusually long, though not with a suspect."""


class Suspects:
    """Decides how long requests that may kill or hang workers must let others go first."""

    def __init__(self, core: CoreState) -> None:
        self._core = core
        self._open: set[RequestId] = set()
        self.waiting: dict[RequestId, Deferral] = {}
        """The deferred requests. The end of any attempt may be what they wait for."""
        self._troubles: dict[str, Troubles] = {}
        """A cache for each pool, cleared when its workers' requests change."""

    def add(self, request: Request, now: float) -> None:
        """Hold back a request that may kill or hang workers, if its deadline leaves time."""
        if request.last_chance_at > now:
            deferral = Deferral(request, now + self._core.limits.hang_kill_after_s / 2)
            self.waiting[request.id] = deferral
            request.waits = request.waits._replace(is_deferred=True)
            self._begin_deferral(deferral, now)

    def record_failure(self, request: Request, now: float) -> list[Request]:
        """Record that a request has killed or hung one more worker, and restart the wait of all
        such requests. Return those that must move back in the queue."""
        self._open.add(request.id)
        self.clear_troubles()
        overtaken = [one.request for one in self.waiting.values() if not one.request.waits.is_last]
        for deferral in self.waiting.values():
            self._begin_deferral(deferral, now)
        return overtaken

    def _begin_deferral(self, deferral: Deferral, now: float) -> None:
        request = deferral.request
        deferral_s = self._core.limits.hang_kill_after_s + self._core.limits.grace_s
        request.waits = request.waits._replace(is_last=True)
        deferral.deferred_until = min(now + deferral_s, request.last_chance_at)
        self._core.timers.cancel(deferral.alarm)
        deferral.alarm = self._core.timers.set(deferral.deferred_until, DeferralEnded(request.id))

    def on_deferral_ended(self, request: Request, now: float) -> None:
        """Relax the wait of a request that may kill or hang workers: it stops waiting for failed
        workers to return, and near its deadline it stops waiting altogether."""
        request.waits = request.waits._replace(is_last=False)
        if now < request.last_chance_at:
            deferral = self.waiting[request.id]
            deferral.alarm = self._core.timers.set(
                request.last_chance_at, DeferralEnded(request.id)
            )
        else:
            self.stop_deferring(request)

    def stop_deferring(self, request: Request) -> None:
        """Stop holding back a request that may kill or hang workers, until it fails again."""
        request.waits = request.waits._replace(is_deferred=False, is_last=False)
        self.clear_troubles()
        deferral = self.waiting.pop(request.id, None)
        if deferral is not None:
            self._core.timers.cancel(deferral.alarm)

    def restart_deferral(self, request: Request, now: float) -> None:
        """Restart the wait of a held-back request, after a worker that it hung has ended."""
        if request.waits.is_deferred:
            self.stop_deferring(request)
            self.add(request, now)

    def forget(self, request: Request) -> None:
        """Remove an ended request from those that are suspected of killing or hanging workers."""
        self._open.discard(request.id)
        self.stop_deferring(request)

    def should_defer(self, request: Request, pool: Pool, now: float) -> bool:
        """Return True if a request that may kill or hang workers should stay queued for now.

        It may run only while fewer than a quarter of the pool's workers (at least one) are in
        trouble. Workers that run other suspects, or are overdue and may finish, always count. Until
        ``deferred_until``, workers that are down, unresponsive or busy for ten times the usual
        duration count as well, except the one worker that this request itself took down: a request
        is no worse because its worker froze.

        Until ``spares_last_worker_until`` the request also leaves the last idle worker of a busy
        pool to others, because a hang that has just begun cannot be detected yet.
        """
        if not request.waits.is_deferred:
            return False
        if pool.concurrency > 1:
            share = len(pool.members) * pool.concurrency // SHARE
            return self._troubles_of(pool, now).suspects >= max(1, share)
        deferral = self.waiting[request.id]
        if now < deferral.spares_last_worker_until and len(pool.idle) == 1 < pool.serving:
            return True
        troubles = self._troubles_of(pool, now)
        troubled = troubles.suspects
        if now < deferral.deferred_until:
            unavailable = pool.unavailable()
            troubled += troubles.unusual + len(unavailable.down) + len(unavailable.unresponsive)
            troubled -= _own_victims_unavailable(request, pool)
        else:
            troubled += _overdue_with_others(request, pool)
        return troubled >= max(1, len(pool.members) // SHARE)

    def clear_troubles(self) -> None:
        """Clear the cached counts of workers that may be about to hang or die."""
        self._troubles.clear()

    def _troubles_of(self, pool: Pool, now: float) -> Troubles:
        troubles = self._troubles.get(pool.name)
        if troubles is None:
            busy = [member.held for member in pool.at_work()]
            suspects = 0
            unusual = 0
            for held in busy:
                assert held is not None
                unusual_s = pool.service.expected_busy_s(len(held.requests)) * UNUSUAL
                if held.requests[0] in self._open:
                    suspects += 1
                elif 0 < unusual_s < now - held.terms.started_at:
                    unusual += 1
            troubles = Troubles(suspects, unusual)
            self._troubles[pool.name] = troubles
        return troubles


def _overdue_with_others(request: Request, pool: Pool) -> int:
    """Return how many workers of the pool still run other requests past their timeout. They may do
    so for as long as their clients wait."""
    members = [member for member in pool.members.values() if member.state is State.OVERDUE]
    held = [member.held for member in members if member.is_ours]  # others may hang for ever
    overtime = [one for one in held if one is not None and one.terms.has_overtime]
    return len([one for one in overtime if request.id not in one.requests])


def _own_victims_unavailable(request: Request, pool: Pool) -> int:
    """Return how many workers are unavailable after trying this request. Return 0 unless the
    request has killed or hung exactly one."""
    if request.history.strikes + len(request.runs.overdue) != 1:
        return 0
    members = (pool.members.get(slot) for slot in request.placement.excluded)
    return len([one for one in members if one is not None and one.state not in _RESPONSIVE])
