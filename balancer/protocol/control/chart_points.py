"""Compute per-second points from successive statuses of a cluster, for the graphs of ``top`` and
the dashboard.

A web application's call to a pool behind it is part of an HTTP request that is already counted. So
the rates of answers and the latencies leave such calls out.
"""

from collections import Counter, deque
from collections.abc import Mapping
from dataclasses import dataclass, replace
from typing import Any

from balancer.protocol.control.histogram import Counts, difference, from_json, quantile_s, total

POINTS_MAX = 300
"""The most points that a chart keeps: five minutes, at one per second."""
MEAN_S = 15
"""The time over which a rate that is shown as a number is averaged. In a single second, calls that
take several seconds would count as either 0 or 1. The dashboard's page names this time."""


@dataclass(frozen=True, slots=True)
class Point:
    """One point of the charts: the rates and latencies between two status replies."""

    at: float
    """The time of the later status, as passed to ``ChartPoints.add_status``."""
    answers_per_s: float
    by_status_per_s: dict[str, float]
    failovers_per_s: float
    p50_ms: float | None
    """Median latency of the requests answered in between; None if there were none."""
    p99_ms: float | None
    queued: int


class ChartPoints:
    """The latest points of the charts, oldest first. Each new status adds a point."""

    def __init__(self) -> None:
        self.points: deque[Point] = deque(maxlen=POINTS_MAX)
        self.latest: Point | None = None
        """The last point, with its rates averaged over the last ``MEAN_S``."""
        self._recent: list[tuple[Point, float]] = []
        """The points of the last ``MEAN_S``, each with the seconds that it covers."""
        self._at = 0.0
        self._totals: Mapping[str, Any] = {}
        self._latency: Counts = {}

    def add_status(self, now: float, status: Mapping[str, Any]) -> None:
        """Add a point computed from this ``status`` reply and the one before.

        While the balancer does not respond, the status has no totals. Then no point is added, nor
        is one added for the first status.
        """
        totals = status["totals"]
        if not totals:
            return
        pools = status["pools"]
        latency = total(from_json(pool["latency"]["counts"]) for pool in pools)
        if calls := totals.get("calls"):
            latency = difference(latency, from_json(calls["latency"]["counts"]))
        if self._totals and now > self._at:
            point = self._point(now, totals, latency, status["queue"]["length"])
            self.points.append(point)
            self._recent = [one for one in self._recent if 0 <= round(now - one[0].at) < MEAN_S]
            self._recent.append((point, now - self._at))
            self.latest = _mean(self._recent)
        self._at, self._totals, self._latency = now, totals, latency

    def _point(self, now: float, totals: Mapping[str, Any], latency: Counts, queued: int) -> Point:
        elapsed_s, before = now - self._at, self._totals
        by_status = service_statuses(totals)
        failovers = totals["failovers"]
        took = latency
        if not _has_restarted(totals, before):
            by_status.subtract(service_statuses(before))
            failovers -= before["failovers"]
            took = difference(latency, self._latency)
        return Point(
            at=now,
            answers_per_s=sum(by_status.values()) / elapsed_s,
            by_status_per_s={code: n / elapsed_s for code, n in sorted(by_status.items()) if n},
            failovers_per_s=failovers / elapsed_s,
            p50_ms=_ms(quantile_s(took, 0.5)),
            p99_ms=_ms(quantile_s(took, 0.99)),
            queued=queued,
        )


def _mean(recent: list[tuple[Point, float]]) -> Point:
    """Return the last of these points with the mean rates of all, weighted by their seconds."""
    all_s = sum(span_s for _, span_s in recent)
    by_status: dict[str, float] = {}
    for point, span_s in recent:
        for code, per_s in point.by_status_per_s.items():
            by_status[code] = by_status.get(code, 0.0) + per_s * span_s / all_s
    return replace(
        recent[-1][0],
        answers_per_s=sum(by_status.values()),
        by_status_per_s=by_status,
        failovers_per_s=sum(point.failovers_per_s * span_s for point, span_s in recent) / all_s,
    )


def service_statuses(totals: Mapping[str, Any]) -> Counter[str]:
    """Return the numbers of answers by status, without the answers to function calls in the pools
    behind a web application."""
    return Counter(totals["by_status"]) - Counter(totals.get("calls", {}).get("by_status"))


def _has_restarted(totals: Mapping[str, Any], before: Mapping[str, Any]) -> bool:
    """Return True if the totals come from a new balancer process, which starts at zero.

    Totals never decrease within one process.
    """
    has_restarted = any(totals[name] < before[name] for name in ("requests", "failovers"))
    return has_restarted or not Counter(before["by_status"]) <= Counter(totals["by_status"])


def _ms(duration_s: float | None) -> float | None:
    return None if duration_s is None else duration_s * 1000
