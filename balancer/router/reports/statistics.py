"""Count requests, attempts and failures per worker, per pool and in total."""

from collections import Counter
from collections.abc import Sequence
from dataclasses import dataclass, field
from typing import Any

from balancer.protocol.control.balancer_protocol import PoolFigures, WorkerCounts
from balancer.protocol.control.histogram import Histogram, quantile_s
from balancer.protocol.pool_settings import APP_ROUTE
from balancer.protocol.vocabulary import AttemptFailure, RequestId, WorkerId
from balancer.router.core import actions as act
from balancer.router.reports.app_statuses import AppReply, shown_status
from balancer.router.reports.log_messages import reason_of

UNSETTLED_MAX = 256
NO_POOL = ""
"""The name of a pseudo pool, in which the requests that the balancer has refused are counted."""
_FAILURES = {why.value: 0 for why in AttemptFailure}
_TOTALS = (
    "failovers",
    "hedged",
    "batches",
    "batched",
    "late_replies",
    "ejections",
    "clients_gone",
)


@dataclass(slots=True)
class PoolCounters:
    latency: Histogram = field(default_factory=Histogram)
    """The times from arrival to reply of the requests that the pool's workers have answered. The
    pseudo pool NO_POOL has the times of the refused requests instead."""
    refused: int = 0
    errors: int = 0
    """The sum of the ``errors`` of the pool's workers."""
    queue_time: Histogram = field(default_factory=Histogram)
    """Time from arrival to the first attempt, for requests that were first sent to this pool."""
    failures: Counter[str] = field(default_factory=Counter)
    """The number of failed attempts in this pool, for each kind of failure."""

    def snapshot(self, name: str) -> PoolFigures:
        return {
            "name": name,
            "latency": _of_histogram(self.latency),
            "queue_time": _of_histogram(self.queue_time),
            "tries": {"answer": self._answers(), **_FAILURES, **self.failures},
            "errors": self.errors,
            "p50_ms": _in_ms(quantile_s(self.latency.counts, 0.5)),
            "p99_ms": _in_ms(quantile_s(self.latency.counts, 0.99)),
        }

    @property
    def successes(self) -> int:
        return self._answers() - self.errors

    def _answers(self) -> int:
        return self.latency.counts.total() - self.refused


@dataclass(slots=True)
class WorkerCounters:
    pool: PoolCounters
    failures: Counter[str] = field(default_factory=Counter)
    errors: int = 0
    """The number of this worker's answers with a status of 500 or higher. A status from 400 to 499
    means that the request was wrong, which is no error of the worker."""
    busy_s: float = 0.0
    busy_until: float = 0.0
    """The end of the latest period that is included in ``busy_s``."""
    took: Histogram = field(default_factory=Histogram)
    """The durations of the attempts whose reply became the answer to their request."""

    def record_busy(self, since: float, until: float) -> None:
        """Add a period to the worker's busy time. Overlaps, as in a batch, count once."""
        self.busy_s += max(0.0, until - max(since, self.busy_until))
        self.busy_until = until

    def snapshot(self) -> WorkerCounts:
        counts = self.took.counts
        return {
            "served": counts.total(),
            "errors": self.errors,
            "undelivered": self.failures[AttemptFailure.UNDELIVERED],
            "empty": self.failures[AttemptFailure.EMPTY],
            "garbled": self.failures[AttemptFailure.GARBLED],
            "timeout": self.failures[AttemptFailure.TIMEOUT],
            "died": self.failures[AttemptFailure.DIED],
            "retry": self.failures[AttemptFailure.RETRY],
            "hedged": self.failures[AttemptFailure.HEDGED],
            "busy_ms": round(self.busy_s * 1000, 1),
            "p50_ms": _in_ms(quantile_s(counts, 0.5)),
            "p99_ms": _in_ms(quantile_s(counts, 0.99)),
        }


@dataclass(slots=True)
class CallCounters:
    """Counts the function calls in a cluster that serves both a web application and pools of plain
    functions.

    All other counters mix these calls with the application's HTTP requests. To show the HTTP
    requests alone, a reader of the status subtracts these counts from the totals.
    """

    by_status: Counter[int] = field(default_factory=Counter)
    latency: Histogram = field(default_factory=Histogram)

    def count(self, status: int, took_s: float) -> None:
        self.by_status[status] += 1
        self.latency.record(took_s)

    def snapshot(self) -> dict[str, Any]:
        return {"by_status": _of_statuses(self.by_status), "latency": _of_histogram(self.latency)}


class Counters:
    """The request counters of all workers and pools. The counters of a worker or pool that was
    removed are kept, so that totals never fall."""

    def __init__(self) -> None:
        self.requests = 0
        self.first_attempts = 0
        self._unsettled = 0
        """How many requests and attempts were counted since the histograms last sorted their
        durations into buckets (``settle``). No histogram has more unsorted durations than this."""
        self.totals: Counter[str] = Counter()
        self.by_status: Counter[int] = Counter()
        self.by_reason: Counter[str] = Counter()
        self.has_pools_behind_app = False
        self._calls = CallCounters()
        self._pools: dict[str, PoolCounters] = {NO_POOL: PoolCounters()}
        self.workers: dict[str, WorkerCounters] = {}
        """The counters of each worker, by its name (slot). To get the counters of a worker that may
        have no entry yet, call ``worker``."""

    def add(self, slot: str, pool: str) -> None:
        """Record which pool a worker belongs to, so that its requests count for that pool."""
        counters = self._pools.setdefault(pool, PoolCounters())
        if slot in self.workers:
            self.workers[slot].pool = counters
        else:
            self.workers[slot] = WorkerCounters(counters)

    def worker(self, slot: str) -> WorkerCounters:
        if slot not in self.workers:
            self.add(slot, NO_POOL)
        return self.workers[slot]

    def count_answers(self, answers: Sequence[Answered]) -> None:
        """Count requests that have succeeded at their first attempt. ``answers`` must be in the
        order in which the replies arrived."""
        last_replied: WorkerId | None = None
        last_ended_at = 0.0
        for _, replied, arrived_at, started_at, ended_at, _ in answers:
            # The requests of one batch have the same worker and end. The worker's counters are
            # looked up, and its busy time is added, only for the first of them.
            if replied is not last_replied or ended_at != last_ended_at:
                last_replied = replied
                last_ended_at = ended_at
                worker = self.workers.get(replied.slot) or self.worker(replied.slot)
                record_took = worker.took.record
                pool = worker.pool
                record_latency = pool.latency.record
                record_queue_time = pool.queue_time.record
                # Add the attempt to the worker's busy time. This is ``record_busy`` inlined, which
                # saves a call and two max() for every reply. For a worker with ``--concurrency`` it
                # adds nothing, because ``lane_reports.py`` has already counted this period.
                busy_until = worker.busy_until
                if ended_at > busy_until:
                    since = started_at if started_at > busy_until else busy_until
                    worker.busy_s += ended_at - since
                    worker.busy_until = ended_at
            record_took(ended_at - started_at)
            record_latency(ended_at - arrived_at)
            record_queue_time(started_at - arrived_at)
        self.by_status[200] += len(answers)
        if self.has_pools_behind_app:
            for _, _, arrived_at, _, ended_at, route in answers:
                if route != APP_ROUTE:
                    self._calls.count(200, ended_at - arrived_at)
        self._settle_if_many(len(answers))

    def count_answer(self, answer: act.Answer, ended_at: float) -> None:
        """Count a reply that is not a plain success: its status is not 200, it follows failed
        attempts, or its request has a key that ties it to one worker."""
        worker = self.worker(answer.worker.slot)
        reply = answer.reply
        worker.took.record(ended_at - answer.started_at)
        worker.pool.latency.record(ended_at - answer.arrived_at)
        if not answer.tried:
            worker.pool.queue_time.record(answer.started_at - answer.arrived_at)
        worker.record_busy(answer.started_at, ended_at)
        reason = reason_of(reply)
        status = shown_status(reply) if reason or isinstance(reply, AppReply) else 200
        self.by_status[status] += 1
        if self.has_pools_behind_app and answer.route != APP_ROUTE:
            self._calls.count(status, ended_at - answer.arrived_at)
        if status >= 500:
            worker.pool.errors += 1
            worker.errors += 1
        # The metrics rely on each reason having one status. So a 4xx that the handler has chosen
        # counts under no reason, like that of a web application.
        if reason and (status >= 500 or status == reply.status):
            self.by_reason[reason] += 1
        self._settle_if_many(1)

    def count_failed_attempt(
        self, failed: act.AttemptFailed, ended_at: float, *, is_follower: bool
    ) -> None:
        """Count a worker's failed attempt at a request.

        If a worker dies with several requests, each of them has a failed attempt, and
        ``is_follower`` is True for all but the first. The pool counts every attempt, but the worker
        counts its death once.
        """
        worker = self.worker(failed.worker.slot)
        why = failed.why.value
        if not (is_follower and failed.why is AttemptFailure.DIED):
            worker.failures[why] += 1
        worker.pool.failures[why] += 1
        started_at = ended_at - failed.took_s
        worker.record_busy(started_at, ended_at)
        if failed.attempt == 1:
            worker.pool.queue_time.record(started_at - failed.arrived_at)
        self._settle_if_many(1)

    def count_hedge(self, hedge: act.Hedge, now: float) -> None:
        """Count a request that was also sent to a second worker, because its first was slow."""
        self.totals["hedged"] += 1
        worker = self.worker(hedge.slow_worker.slot)
        started_at = now - hedge.slow_s
        worker.failures[AttemptFailure.HEDGED.value] += 1
        worker.pool.failures[AttemptFailure.HEDGED.value] += 1
        if hedge.forward.attempt == 2:
            worker.pool.queue_time.record(started_at - hedge.arrived_at)
        self._settle_if_many(1)

    def count_refusal(self, status: int, reason: str, took_s: float, route: str | None) -> None:
        self.by_status[status] += 1
        self.by_reason[reason] += 1
        if self.has_pools_behind_app and route != APP_ROUTE:
            self._calls.count(status, took_s)
        no_pool = self._pools[NO_POOL]
        no_pool.refused += 1
        no_pool.latency.record(took_s)
        self._settle_if_many(1)

    def _settle_if_many(self, more: int) -> None:
        """Note that ``more`` requests or attempts were counted. A histogram collects new durations
        in a list, until its method ``settle`` sorts them into buckets. To keep these lists short,
        settle all histograms once UNSETTLED_MAX have been counted."""
        self._unsettled += more
        if self._unsettled < UNSETTLED_MAX:
            return
        self._unsettled = 0
        self._calls.latency.settle()
        for worker in self.workers.values():
            worker.took.settle()
        for pool in self._pools.values():
            pool.latency.settle()
            pool.queue_time.settle()

    def pools(self) -> list[PoolFigures]:
        return [pool.snapshot(name) for name, pool in self._pools.items()]

    def snapshot(self) -> dict[str, Any]:
        return {
            "requests": self.requests,
            "tries": self.first_attempts + self.totals["failovers"] + self.totals["hedged"],
            **{name: self.totals[name] for name in _TOTALS},
            "answered": sum(self.by_status.values()),
            "by_status": _of_statuses(self.by_status),
            "by_reason": dict(sorted(self.by_reason.items())),
            **({"calls": self._calls.snapshot()} if self._calls.by_status else {}),
        }


Answered = tuple[RequestId, WorkerId, float, float, float, str | None]
"""The record of a request that has succeeded at its first attempt: the request, the worker, the
arrival time, the start and the end of the attempt, and the route. It is a plain tuple because one
is created for almost every request, and a named tuple would cost four times as much."""


def _of_statuses(by_status: Counter[int]) -> dict[str, int]:
    return {str(status): n for status, n in sorted(by_status.items())}


def _of_histogram(histogram: Histogram) -> dict[str, Any]:
    counts = {str(number): count for number, count in sorted(histogram.counts.items())}
    return {"counts": counts, "sum_s": round(histogram.sum_s, 6)}


def _in_ms(duration_s: float | None) -> float | None:
    return None if duration_s is None else round(duration_s * 1000, 3)
