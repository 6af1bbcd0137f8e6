"""Count the outcomes and latencies of a benchmark run, and build its result as JSON. This module
performs no I/O."""

import math
from bisect import bisect_left
from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

from balancer.cli.bench.schedule import LATE_SHARE_MAX, BenchPlan, OpenLoop, Schedule
from balancer.protocol.control.histogram import LIMITS_S
from balancer.protocol.wire.reply import Reply

_FINE_US = 100_000
_MEDIUM_US = 10_000_000
_MEDIUM_STEP_US = 100
_COARSE_STEP_US = 10_000


class Latencies:
    """Counts latencies in bounded memory, by keeping one counter for each rounded value.

    The precision is one microsecond below 100 ms, 0.1 ms below 10 s, and 10 ms above. So every
    value above 1 ms has at least four exact digits. Latencies up to five minutes need fewer than
    300,000 counters, however long the run is.
    """

    def __init__(self) -> None:
        self._counts: defaultdict[int, int] = defaultdict(int)
        self._sum_s = 0.0
        self.count = 0
        self.max_s = 0.0

    def record(self, latency_s: float) -> None:
        microseconds = round(latency_s * 1e6)
        if microseconds >= _FINE_US:
            step = _MEDIUM_STEP_US if microseconds < _MEDIUM_US else _COARSE_STEP_US
            microseconds -= microseconds % step
        self._counts[microseconds] += 1
        self._sum_s += latency_s
        self.count += 1
        self.max_s = max(self.max_s, latency_s)

    def mean_s(self) -> float:
        return self._sum_s / self.count if self.count else 0.0

    def percentiles_s(self, shares: Sequence[float]) -> list[float]:
        """Return the latency in seconds at each of these quantiles, such as 0.5 and 0.99.

        ``shares`` must be in rising order.
        """
        found: list[float] = []
        seen = 0
        for microseconds, count in sorted(self._counts.items()):
            seen += count
            while len(found) < len(shares) and seen >= self._rank(shares[len(found)]):
                found.append(microseconds / 1e6)
        return found

    def _rank(self, share: float) -> int:
        # The product may lie just above a whole number because of a floating-point error. Round it
        # first, so that ceil() does not return a rank that is too high by one.
        return max(1, math.ceil(round(share * self.count, 6)))

    def classes(self, limits_s: Sequence[float]) -> Counter[int]:
        """Return a histogram: the number of requests in each bucket, by the bucket's index.

        ``limits_s`` are the inclusive upper limits. One more bucket counts what is above the last.
        """
        classes: Counter[int] = Counter()
        for microseconds, count in self._counts.items():
            classes[bisect_left(limits_s, microseconds / 1e6)] += count
        return classes


SLOTS_MAX = 50
SLOTS_S = (0.1, 0.2, 0.5, 1.0, 2.0, 5.0, 10.0, 20.0, 30.0, 60.0, 120.0, 300.0, 600.0)


class Timeline:
    """A benchmark's answers, failures, killed workers and longest latency, for each interval of
    time.

    An interval is called a slot here. Times are seconds since the start. If answers arrive after
    the planned end of the run, more slots are added for them.
    """

    def __init__(self, duration_s: float) -> None:
        fitting = (slot_s for slot_s in SLOTS_S if duration_s <= slot_s * SLOTS_MAX)
        self.slot_s = next(fitting, duration_s / SLOTS_MAX)
        self._answered: defaultdict[int, int] = defaultdict(int)
        self._failed: defaultdict[int, int] = defaultdict(int)
        self._longest_s: defaultdict[int, float] = defaultdict(float)
        self._kills: defaultdict[int, int] = defaultdict(int)

    def record_end(self, at_s: float, latency_s: float, is_ok: bool) -> None:
        """Record the end of a request. ``is_ok`` means an answer with status 200."""
        slot = self._slot(at_s)
        (self._answered if is_ok else self._failed)[slot] += 1
        self._longest_s[slot] = max(self._longest_s[slot], latency_s)

    def record_kill(self, at_s: float) -> None:
        self._kills[self._slot(at_s)] += 1

    def _slot(self, at_s: float) -> int:
        # The small addition compensates floating-point errors: 0.3 / 0.1 is 2.999…
        return int(at_s / self.slot_s + 1e-9)

    def to_json(self) -> dict[str, Any]:
        slots = range(max([*self._longest_s, *self._kills], default=-1) + 1)
        return {
            "slot_s": self.slot_s,
            "ok": [self._answered[slot] for slot in slots],
            "failed": [self._failed[slot] for slot in slots],
            "longest_ms": [round(self._longest_s[slot] * 1000, 3) for slot in slots],
            "kills": [self._kills[slot] for slot in slots],
        }


ERROR_CHARACTERS_MAX = 200
INTERRUPTED = "interrupted"
_WORKER_DIED = ("died", "undelivered")

StatusAndReason = tuple[int, str]
"""The status code and the reason of a reply. The reason of a successful answer is empty."""


class RunStats:
    """The outcomes and latencies of the requests of one benchmark run.

    Each request that has ended is counted in ``answers`` or in ``unanswered``, and also in ``ok``
    or in ``failed``.
    """

    def __init__(self, duration_s: float) -> None:
        self.sent = 0
        self.answers: Counter[StatusAndReason] = Counter()
        """The number of replies from the balancer, by status and reason."""
        self.unanswered: Counter[str] = Counter()
        """The number of requests that got no reply from the balancer, by the reason that the client
        reports. Those that are still open when the run is cut short count as INTERRUPTED."""
        self.ok = Latencies()
        self.failed = Latencies()
        """Latencies of the requests that ended without status 200."""
        self.first_errors: dict[str, str] = {}
        """The first error text for each status and reason."""
        self.failovers = 0
        self.failed_tries: Counter[str] = Counter()
        self.caught = 0
        """The number of requests that were sent to at least one worker that died or could not be
        reached."""
        self.kills = 0
        self.missed_kills: Counter[str] = Counter()
        self.timeline = Timeline(duration_s)
        self.last_answer_at_s = 0.0

    @property
    def answered(self) -> int:
        return self.answers.total()

    @property
    def open_now(self) -> int:
        return self.sent - self.ok.count - self.failed.count

    def record_end(self, at_s: float, latency_s: float, reply: Reply, *, is_answer: bool) -> None:
        """Record the end of a request. ``is_answer`` means that the reply came from a balancer."""
        is_ok = is_answer and reply.status == 200
        (self.ok if is_ok else self.failed).record(latency_s)
        self.timeline.record_end(at_s, latency_s, is_ok)
        if is_answer:
            self.answers[reply.status, reply.reason] += 1
            self.last_answer_at_s = at_s
        else:
            self.unanswered[reply.reason] += 1
        if not is_ok:
            kind = f"{reply.status} {reply.reason}".strip()
            self.first_errors.setdefault(kind, reply.error[:ERROR_CHARACTERS_MAX])
        if reply.attempts > 1:
            self.failovers += 1
        if reply.tried:
            self.failed_tries.update(failed.why for failed in reply.tried)
            self.caught += any(failed.why in _WORKER_DIED for failed in reply.tried)

    def record_kill(self, at_s: float) -> None:
        self.kills += 1
        self.timeline.record_kill(at_s)

    def record_interrupted(self) -> None:
        """Count the open requests as interrupted. Their latency is unknown and not recorded."""
        if self.open_now:
            self.unanswered[INTERRUPTED] += self.open_now


SHARES = {"p50": 0.5, "p90": 0.9, "p99": 0.99, "p99_9": 0.999}
Result = Mapping[str, Any]


@dataclass(frozen=True, slots=True)
class Run:
    """The cluster, the start time and the duration of one benchmark run."""

    cluster: str | None
    """The name of the cluster, or None if only its address is known."""
    address: str
    started_at: str
    took_s: float
    is_interrupted: bool


def result(run: Run, plan: BenchPlan, schedule: Schedule, stats: RunStats) -> Result:
    """Return the result of a run as the JSON object that ``--json`` prints.

    All keys are always present. Missing values are null, 0 or empty.
    """
    # The throughput is measured over the planned duration, or until the last answer if that came
    # later. Time spent after that, waiting for requests that were never answered, is left out.
    measured_s = max(min(run.took_s, plan.duration_s), stats.last_answer_at_s)
    by_status = Counter[str]()
    by_reason = Counter[str]()
    for (status, reason), count in sorted(stats.answers.items()):
        by_status[str(status)] += count
        by_reason[reason] += count
    del by_reason[""]  # successful answers have no reason
    missed = dict(stats.missed_kills)
    kills = {"workers": stats.kills, "missed": missed, "caught_requests": stats.caught}
    return {
        "cluster": run.cluster,
        "address": run.address,
        "started_at": run.started_at,
        "took_s": round(run.took_s, 3),
        "interrupted": run.is_interrupted,
        "load": _load(plan),
        "sent": stats.sent,
        "answered": stats.answered,
        "unanswered": stats.unanswered.total(),
        "ok": stats.ok.count,
        "failed": stats.failed.count,
        "answered_per_s": round(stats.answered / measured_s, 3) if measured_s else 0.0,
        "by_status": dict(by_status),
        "by_reason": dict(by_reason),
        "unanswered_by_reason": dict(stats.unanswered),
        "first_errors": dict(stats.first_errors),
        "failovers": stats.failovers,
        "failed_tries": dict(stats.failed_tries),
        "latency_ms": {"ok": _latency_ms(stats.ok), "failed": _latency_ms(stats.failed)},
        "histogram": _histogram(stats.ok if stats.ok.count else stats.failed),
        "schedule": _schedule(schedule, run.took_s),
        "kills": None if plan.kill_every_s is None else kills,
        "timeline": stats.timeline.to_json(),
    }


def _load(plan: BenchPlan) -> dict[str, Any]:
    is_open = plan.rate_per_s is not None
    return {
        "loop": "open" if is_open else "closed",
        "rate_per_s": plan.rate_per_s,
        "concurrency": None if is_open else plan.concurrency,
        "duration_s": plan.duration_s,
        "timeout_s": plan.timeout_s,
        "payload_bytes": len(plan.payload),
        "kill_every_s": plan.kill_every_s,
    }


def _latency_ms(latencies: Latencies) -> dict[str, float] | None:
    if not latencies.count:
        return None
    figures_s = latencies.percentiles_s(list(SHARES.values()))
    named = dict(zip(SHARES, figures_s, strict=True))
    named |= {"max": latencies.max_s, "mean": latencies.mean_s()}
    return {name: round(figure_s * 1000, 3) for name, figure_s in named.items()}


def _histogram(latencies: Latencies) -> list[dict[str, Any]]:
    """Return the histogram's buckets, from the first to the last that is not empty."""
    classes = latencies.classes(LIMITS_S)
    if not classes:
        return []
    limits_ms = [*(round(limit_s * 1000, 3) for limit_s in LIMITS_S), None]
    numbers = range(min(classes), max(classes) + 1)
    return [{"up_to_ms": limits_ms[number], "count": classes[number]} for number in numbers]


def _schedule(schedule: Schedule, until_s: float) -> dict[str, Any] | None:
    if not isinstance(schedule, OpenLoop):
        return None
    unsent = schedule.unsent_by(until_s)
    late_max = LATE_SHARE_MAX * schedule.sent
    return {
        "due": schedule.sent + unsent,
        "unsent": unsent,
        "late": schedule.late,
        "behind_max_ms": round(schedule.behind_max_s * 1000, 3),
        "kept": not unsent and schedule.late <= late_max,
    }
