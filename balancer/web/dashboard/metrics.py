"""Export the last status as Prometheus metrics. The table METRICS defines all of them."""

from collections.abc import Callable, Iterable, Iterator, Mapping
from typing import Literal, NamedTuple

from prometheus_client.metrics_core import (
    CounterMetricFamily,
    GaugeMetricFamily,
    HistogramMetricFamily,
    Metric,
)
from prometheus_client.registry import Collector

from balancer.control.histogram import LIMITS_S
from balancer.web.dashboard import metric_values
from balancer.web.dashboard.metric_values import Durations, Reading, Status

BUCKETS = tuple(
    number
    for number, limit in enumerate(LIMITS_S)
    if f"{limit:e}".startswith(("1.00", "2.50", "5"))
)
"""The classes of a Histogram that end at 1, 2.5 or 5 times a power of ten. Finer buckets would only
add time series."""


class Row(NamedTuple):
    name: str
    type: Literal["counter", "gauge", "histogram"]
    labels: tuple[str, ...]
    help: str
    read: Callable[[Status], Iterable[Reading] | Iterable[Durations]]


METRICS = (
    Row("failover_up", "gauge", (), "1 if the balancer answered, else 0", metric_values.up),
    Row(
        "failover_requests_total",
        "counter",
        ("status", "reason"),
        "answered requests; `reason` is `none` if the status needs no explanation",
        metric_values.requests,
    ),
    Row(
        "failover_requests_in_flight",
        "gauge",
        (),
        "requests that are queued or running",
        metric_values.total_of("open"),
    ),
    Row(
        "failover_request_duration_seconds",
        "histogram",
        ("pool",),
        "time from arrival to answer, by the pool that answered; `none` if no pool did",
        metric_values.durations_of("latency"),
    ),
    Row(
        "failover_queue_time_seconds",
        "histogram",
        ("pool",),
        "time from arrival to the first attempt, by the pool of that attempt",
        metric_values.durations_of("queue_time"),
    ),
    Row(
        "failover_tries_total",
        "counter",
        ("pool", "outcome"),
        "attempts (a request sent to a worker), by outcome",
        metric_values.tries,
    ),
    Row(
        "failover_handler_errors_total",
        "counter",
        ("pool",),
        "answers that report an error of the handler",
        metric_values.errors,
    ),
    Row(
        "failover_failovers_total",
        "counter",
        (),
        "attempts after the first one of a request, except hedges",
        metric_values.total_of("failovers"),
    ),
    Row(
        "failover_batches_total",
        "counter",
        (),
        "messages that carried several requests to a worker",
        metric_values.total_of("batches"),
    ),
    Row(
        "failover_late_replies_total",
        "counter",
        (),
        "worker replies that arrived after their request had ended",
        metric_values.total_of("late_replies"),
    ),
    Row(
        "failover_clients_gone_total",
        "counter",
        (),
        "requests dropped because their client disconnected or cancelled them",
        metric_values.total_of("clients_gone"),
    ),
    Row(
        "failover_replies_undelivered_total",
        "counter",
        (),
        "answers that could not be delivered to their client",
        metric_values.total_of("replies_undelivered"),
    ),
    Row(
        "failover_queue_length",
        "gauge",
        (),
        "requests that wait in the queue",
        metric_values.queue_of("length"),
    ),
    Row(
        "failover_queue_limit",
        "gauge",
        (),
        "most requests that may wait in the queue",
        metric_values.queue_of("limit"),
    ),
    Row(
        "failover_queue_bytes",
        "gauge",
        (),
        "total size of the queued requests",
        metric_values.queue_of("bytes"),
    ),
    Row(
        "failover_queue_limit_bytes",
        "gauge",
        (),
        "largest total size of the queued requests",
        metric_values.queue_of("limit_bytes"),
    ),
    Row(
        "failover_retry_budget_spent",
        "gauge",
        (),
        "recent attempts that were charged to the retry budget",
        metric_values.total_of("retry_budget", "spent"),
    ),
    Row(
        "failover_retry_budget_allowed",
        "gauge",
        (),
        "attempts that the retry budget allows at present",
        metric_values.total_of("retry_budget", "allowed"),
    ),
    Row(
        "failover_workers",
        "gauge",
        ("pool", "state"),
        "workers in each state",
        metric_values.workers,
    ),
    Row(
        "failover_worker_restarts_total",
        "counter",
        ("cause",),
        "worker restarts, by what ended the previous process",
        metric_values.worker_restarts,
    ),
    Row(
        "failover_ejections_total",
        "counter",
        (),
        "workers taken out of rotation after repeated failures",
        metric_values.total_of("ejections"),
    ),
    Row(
        "failover_balancer_restarts_total",
        "counter",
        (),
        "balancer processes that replaced a failed one",
        metric_values.balancer_restarts,
    ),
    Row(
        "failover_balancer_pulse_seconds",
        "gauge",
        (),
        "time that the balancer took to answer the launcher's last health check",
        metric_values.pulse,
    ),
)


class StatusCollector(Collector):
    def __init__(self, last_status: Callable[[], Status | None]) -> None:
        self._last_status = last_status

    def collect(self) -> Iterator[Metric]:
        """Yield all metrics, or only ``failover_up 0`` if the cluster does not respond: outdated
        values would hide the failure."""
        status = self._last_status()
        if status is None:
            yield GaugeMetricFamily(METRICS[0].name, METRICS[0].help, 0.0)
            return
        for row in METRICS:
            yield _family(row, status)


def _family(row: Row, status: Status) -> Metric:
    if row.type == "histogram":
        histogram = HistogramMetricFamily(row.name, row.help, labels=row.labels)
        for reading in row.read(status):
            assert isinstance(reading, Durations)
            histogram.add_metric(reading.labels, _buckets(reading.counts), reading.sum_s)
        return histogram
    kind = CounterMetricFamily if row.type == "counter" else GaugeMetricFamily
    family = kind(row.name, row.help, labels=row.labels)
    for labels, figure in row.read(status):  # type: ignore[misc]
        family.add_metric(labels, figure)
    return family


def _buckets(counts: Mapping[int, int]) -> list[tuple[str, float]]:
    """Return cumulative buckets: each counts all durations up to its limit."""
    buckets = [
        (repr(LIMITS_S[last]), float(sum(n for c, n in counts.items() if c <= last)))
        for last in BUCKETS
    ]
    return [*buckets, ("+Inf", float(sum(counts.values())))]


def documentation_table() -> str:
    """Return the table of metrics for the documentation, in Markdown."""
    lines = ["| metric | type | labels | what it counts |", "|---|---|---|---|"]
    for row in METRICS:
        labels = ", ".join(f"`{label}`" for label in row.labels)
        lines.append(f"| `{row.name}` | {row.type} | {labels} | {row.help} |")
    return "\n".join(lines) + "\n"
