"""Build the result of a run: the object that ``--json`` prints and that the report shows."""

from collections.abc import Mapping
from dataclasses import dataclass
from typing import Any

from balancer.cli.bench.recorder import Latencies, RunStats
from balancer.cli.bench.schedule import LATE_SHARE_MAX, OpenLoop, Plan, Schedule
from balancer.control.histogram import LIMITS_S

SHARES = {"p50": 0.5, "p90": 0.9, "p99": 0.99, "p99_9": 0.999}

Result = Mapping[str, Any]


@dataclass(frozen=True, slots=True)
class Run:
    """The target, the start and the duration of a run."""

    cluster: str | None
    """The name of the cluster, or None if only its address is known."""
    address: str
    started_at: str
    took_s: float
    is_interrupted: bool


def result(run: Run, plan: Plan, schedule: Schedule, stats: RunStats) -> Result:
    """Return the result as a JSON object.

    All keys are always present. Missing values are null, 0 or empty.
    """
    # The time until the last answer counts. Waiting for requests that were never answered does not.
    measured_s = max(min(run.took_s, plan.duration_s), stats.last_answer_at_s)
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
        "by_status": _by_status(stats),
        "by_reason": _by_reason(stats),
        "unanswered_by_reason": dict(stats.unanswered),
        "first_errors": dict(stats.first_errors),
        "failovers": stats.failovers,
        "failed_tries": dict(stats.failed_tries),
        "latency_ms": {"ok": _latency_ms(stats.ok), "failed": _latency_ms(stats.failed)},
        "histogram": _histogram(stats.ok if stats.ok.count else stats.failed),
        "schedule": _schedule(schedule, run.took_s),
        "kills": None if plan.kill_every_s is None else _kills(stats),
        "timeline": stats.timeline.to_json(),
    }


def _load(plan: Plan) -> dict[str, Any]:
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


def _by_status(stats: RunStats) -> dict[str, int]:
    counts: dict[str, int] = {}
    for (status, _), count in sorted(stats.answers.items()):
        counts[str(status)] = counts.get(str(status), 0) + count
    return counts


def _by_reason(stats: RunStats) -> dict[str, int]:
    counts: dict[str, int] = {}
    for (_, reason), count in sorted(stats.answers.items()):
        if reason:
            counts[reason] = counts.get(reason, 0) + count
    return counts


def _latency_ms(latencies: Latencies) -> dict[str, float] | None:
    if not latencies.count:
        return None
    figures_s = latencies.percentiles_s(list(SHARES.values()))
    named = dict(zip(SHARES, figures_s, strict=True))
    named |= {"max": latencies.max_s, "mean": latencies.mean_s()}
    return {name: round(figure_s * 1000, 3) for name, figure_s in named.items()}


def _histogram(latencies: Latencies) -> list[dict[str, Any]]:
    """Return all classes from the first to the last that is not empty."""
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


def _kills(stats: RunStats) -> dict[str, Any]:
    return {
        "workers": stats.kills,
        "missed": dict(stats.missed_kills),
        "caught_requests": stats.caught,
    }
