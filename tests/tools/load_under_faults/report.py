"""Judge the figures of a row, and format them as a line of the table."""

from collections.abc import Iterable, Iterator

from tests.tools.load_under_faults.measurement import PERCENTILES, RECOVERY_MAX_S, Figures
from tests.tools.load_under_faults.rows import Row

P99_FACTOR_MAX = 3.0
STRIKES = 3
BAD_REQUEST_WAIT_MAX_S = 15.0


def problems(row: Row, figures: Figures, baseline: Figures | None = None) -> list[str]:
    """Return all that the row does not allow. ``baseline`` has the figures of ``row.baseline``."""
    return [
        *_problems_of_answers(row, figures),
        *_problems_of_latency(row, figures, baseline),
        *_problems_of_bad_requests(figures),
        *(f"after {RECOVERY_MAX_S:g} s: {problem}" for problem in figures.not_recovered),
    ]


def _problems_of_answers(row: Row, figures: Figures) -> Iterator[str]:
    if figures.endings != {"200": figures.sent}:
        yield f"not all answered: {dict(figures.endings)}"
    if figures.wrong_answers:
        yield f"{figures.wrong_answers} wrong answers"
    if not row.allows_failover and (figures.failovers or figures.reruns):
        yield "requests failed over or ran twice"
    if row.needs_failover and not figures.failovers:
        yield "no request failed over"
    if row.replaces_workers and figures.processes <= row.workers:
        yield "no worker was replaced"


def _problems_of_latency(row: Row, figures: Figures, baseline: Figures | None) -> Iterator[str]:
    for name, limit_s in _latency_limits_s(row, baseline).items():
        if figures.latencies_s[name] > limit_s:
            yield f"{name} is above its limit"


def _latency_limits_s(row: Row, baseline: Figures | None) -> dict[str, float]:
    p99_max_s = P99_FACTOR_MAX * baseline.latencies_s["p99"] if baseline else row.p99_max_s
    limits_s = {"p99": p99_max_s, "max": row.latency_max_s}
    return {name: limit_s for name, limit_s in limits_s.items() if limit_s is not None}


def _problems_of_bad_requests(figures: Figures) -> Iterator[str]:
    for number, request in enumerate(figures.bad_requests):
        if request.ending != "500 poisoned":
            yield f"bad request {number} ended in {request.ending}"
        if request.runs > STRIKES:
            yield f"bad request {number} took {request.runs} workers"
        if request.waited_s > BAD_REQUEST_WAIT_MAX_S:
            yield f"bad request {number} ended late"


def _columns(name: str, counts: Iterable[object], latencies: Iterable[str]) -> str:
    cells = [*(f"{count:>11}" for count in counts), *(f"{latency:>7}" for latency in latencies)]
    return f"{name:21} {''.join(cells)}"


HEADING = _columns(
    "latencies in ms",
    ("answered", "a second", "failovers", "reruns", "killed", "processes"),
    PERCENTILES,
)


def line(row: Row, figures: Figures, baseline: Figures | None = None) -> str:
    counts = (
        f"{figures.endings['200']}/{figures.sent}",
        round(figures.sent / figures.took_s),
        figures.failovers,
        figures.reruns,
        figures.killed_workers,
        figures.processes,
    )
    latencies = (f"{latency_s * 1000:.1f}" for latency_s in figures.latencies_s.values())
    found = problems(row, figures, baseline)
    verdict = f"FAILED: {', '.join(found)}" if found else "ok"
    remarks = "; ".join([verdict, *_notes(row, figures, baseline)])
    return f"{_columns(row.name, counts, latencies)}  {remarks}"


def _notes(row: Row, figures: Figures, baseline: Figures | None) -> Iterator[str]:
    """Yield the limits and the figures that only some rows have."""
    for name, limit_s in _latency_limits_s(row, baseline).items():
        yield f"{name} limit {limit_s * 1000:.0f}"
    if baseline:
        factor = figures.latencies_s["p99"] / baseline.latencies_s["p99"]
        yield f"{factor:.1f} times the p99 of {row.baseline}"
    if endings := {request.ending for request in figures.bad_requests}:
        yield f"bad requests: {', '.join(sorted(endings))}"
    if figures.gateway_cpu_s is not None:
        cpu_ms = figures.gateway_cpu_s / figures.sent * 1000
        yield f"the gateway's processor time: {cpu_ms:.2f} ms a request"
