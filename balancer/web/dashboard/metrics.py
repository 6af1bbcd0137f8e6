"""Export the cluster's status, as the dashboard has last polled it, as Prometheus metrics. The
table METRICS defines all of them.

Label values come only from the names of pools and workers, from HTTP status codes and from the
constants below, so the number of time series stays bounded.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterable, Iterator, Mapping
from functools import partial
from typing import Any, Literal, NamedTuple

from prometheus_client.metrics_core import (
    CounterMetricFamily,
    GaugeMetricFamily,
    HistogramMetricFamily,
    Metric,
)
from prometheus_client.registry import Collector

from balancer.protocol.control.histogram import LIMITS_S, from_json
from balancer.protocol.vocabulary import STATUS, AttemptFailure
from balancer.system.process.restart_policy import RestartCause

BUCKETS = tuple(
    number
    for number, limit in enumerate(LIMITS_S)
    if f"{limit:e}".startswith(("1.00", "2.50", "5"))
)
"""The indexes of the cluster's histogram buckets that are exported: those whose limit is 1, 2.5 or
5 times a power of ten. Exporting the finer buckets would only add time series."""
LAST_BUCKET_MIN_S = 250.0

Status = Mapping[str, Any]
Reading = tuple[Any, ...]
"""One sample of a metric: a tuple of its label values, followed by its value. For a histogram, the
label values are followed by the buckets and the sum."""
Reader = Callable[[Status], Iterable[Reading]]
NONE = "none"
"""The label value that stands for a missing pool or reason: the label ``pool`` of a request that
was sent to no worker, and the label ``reason`` of a successful answer, for example."""
STATES = (
    *("starting", "connecting", "idle", "busy", "overdue", "ejected", "draining", "drained"),
    *("stopping", "down", "failed", "unknown"),
)
OUTCOMES = ("answer", *(why.value for why in AttemptFailure))
CAUSES = tuple(cause.value for cause in RestartCause)
REASONS = {
    "malformed": 400,
    "handler_error": 500,
    **{reason.value: status for reason, status in STATUS.items()},
}
"""The status code that belongs to each reason for an error. An error that a worker returns is
counted under one of the reasons that have its status code."""
STATUSES = tuple(sorted({200, *REASONS.values()}))
APP_STATUSES = (500, 502, 503, 504)
"""The error codes of a web application that are exported from the start, with the value 0.
Otherwise Prometheus would miss the first error, because it sees no increase in a series' first
value."""
GATEWAY_STATUSES = (
    *(400, 401, 403, 404, 405, 408, 413, 414, 415, 421, 431),
    *(500, 501, 502, 503, 504, 507),
)


def requests(status: Status) -> Iterator[Reading]:
    """Yield the number of answered requests for each pair of status code and reason.

    The cluster counts answers by status code and, separately, by reason. So the count of each code
    is divided among the reasons that have this code. What remains gets the reason NONE, or
    ``app_error`` if it is a server error of a web application.
    """
    totals = status["totals"]
    if not totals:
        return
    by_status, by_reason = totals["by_status"], totals["by_reason"]
    is_app = "app_error" in by_reason
    # A web application may answer with any status code, so add the codes that have occurred.
    for code in sorted({*STATUSES, *map(int, by_status)}):
        rest = by_status.get(str(code), 0)
        for reason in (reason for reason, status_code in REASONS.items() if status_code == code):
            count = min(rest, by_reason.get(reason, 0))
            yield (str(code), reason), count
            rest -= count
        app_errors = rest if code >= 500 and is_app else 0
        if app_errors or code in APP_STATUSES:
            yield (str(code), "app_error"), app_errors
        if rest - app_errors or code == 200:
            yield (str(code), NONE), rest - app_errors


def errors_by_class(status: Status) -> Iterator[Reading]:
    sources = {"gateway": status["http_errors"]}
    if status["totals"]:
        sources["balancer"] = status["totals"]["by_status"]
    for source, counts in sources.items():
        for digit in "45":
            yield (f"{digit}xx", source), sum(n for code, n in counts.items() if code[0] == digit)


def http_errors(status: Status) -> Iterator[Reading]:
    counts = {str(code): 0 for code in GATEWAY_STATUSES} | status["http_errors"]
    for code, count in counts.items():
        yield (code,), count


def tries(status: Status) -> Iterator[Reading]:
    found: Counter[tuple[str, ...]] = Counter()
    for pool in status["pools"]:
        if pool["name"]:
            found.update({(pool["name"], end): pool["tries"].get(end, 0) for end in OUTCOMES})
    yield from found.items()


def errors(status: Status) -> Iterator[Reading]:
    found: Counter[tuple[str, ...]] = Counter()
    for pool in status["pools"]:
        if pool["name"]:
            found[pool["name"],] += pool["errors"]
    yield from found.items()


def durations_of(which: str) -> Reader:
    """Return a function that reads one histogram of each pool from a status. ``which`` names its
    field."""

    def read(status: Status) -> Iterator[Reading]:
        counts: dict[str, Counter[int]] = {}
        sums_s: defaultdict[str, float] = defaultdict(float)
        for pool in status["pools"]:
            # The status reports requests that reached no pool under a pool without a name, which
            # gets the label "none". If a real pool is named "none" too, their counts are added up.
            name = pool["name"] or NONE
            counts.setdefault(name, Counter()).update(from_json(pool[which]["counts"]))
            sums_s[name] += pool[which]["sum_s"]
        deadline_max_s = status["cluster"].get("deadline_max_ms", 0) / 1000
        for name in counts:
            yield (name,), _buckets(counts[name], deadline_max_s), sums_s[name]

    return read


def workers(status: Status) -> Iterator[Reading]:
    found = Counter((worker["pool"], worker["state"]) for worker in status["workers"])
    pools = dict.fromkeys(pool["name"] for pool in status["pools"] if pool["name"])
    pools |= dict.fromkeys(worker["pool"] for worker in status["workers"])
    for pool in pools:
        for state in STATES:
            yield (pool, state), found[pool, state]


def of_each_pool(field: str) -> Reader:
    """Return a function that reads one number of each pool from a status."""

    def read(status: Status) -> Iterator[Reading]:
        for pool in status["pools"]:
            if pool["name"] and field in pool:
                yield (pool["name"],), pool[field]

    return read


def of_each_worker(field: str) -> Reader:
    """Return a function that reads one number of each worker from a status. Workers that lack it
    are left out."""

    def read(status: Status) -> Iterator[Reading]:
        for worker in status["workers"]:
            if worker.get(field) is not None:
                yield (worker["pool"], worker["name"]), worker[field]

    return read


def worker_restarts(status: Status) -> Iterator[Reading]:
    for cause in CAUSES:
        yield (cause,), status["restarts"].get(cause, 0)


def queue_of(field: str) -> Reader:
    """Return a function that reads one number about the request queue from the cluster's status.

    Only the balancer knows the queue's length and size, so they are left out while it does not
    respond. The limits are always known.
    """

    def read(status: Status) -> Iterator[Reading]:
        if status["totals"] or field.startswith("limit"):
            yield (), status["queue"][field]

    return read


def total_of(*path: str) -> Reader:
    """Return a function that reads one cluster-wide counter from the cluster's status. ``path``
    lists the nested keys that lead to it."""

    def read(status: Status) -> Iterator[Reading]:
        found: Any = status["totals"]
        for name in path:
            found = found.get(name, {})
        if found != {}:
            yield (), found

    return read


def balancer_restarts(status: Status) -> Iterator[Reading]:
    yield (), status["cluster"]["balancer_restarts"]


def pulse(status: Status) -> Iterator[Reading]:
    pulse_ms = status["cluster"].get("balancer_pulse_ms")
    if pulse_ms is not None:
        yield (), pulse_ms / 1000


def up(status: Status) -> Iterator[Reading]:
    yield (), float(bool(status["totals"]))


class Row(NamedTuple):
    """The definition of one metric, with the function that reads it from a status."""

    type: Literal["counter", "gauge", "histogram"]
    name: str
    help: str
    read: Reader
    labels: tuple[str, ...] = ()


counter = partial(Row, "counter")
gauge = partial(Row, "gauge")
histogram = partial(Row, "histogram")
_FAMILIES: dict[str, Any] = {
    "counter": CounterMetricFamily,
    "gauge": GaugeMetricFamily,
    "histogram": HistogramMetricFamily,
}

METRICS = (
    gauge("failover_up", "1 if the balancer answered, else 0", up),
    counter(
        "failover_requests_total",
        "answered requests; `reason` is `none` if the status needs no explanation",
        requests,
        ("status", "reason"),
    ),
    counter(
        "failover_http_errors_total",
        "errors that the HTTP gateway has answered itself, such as 400 for an invalid header",
        http_errors,
        ("status",),
    ),
    counter(
        "failover_errors_total",
        "error answers of the balancer and of the HTTP gateway; `class` is `4xx` or `5xx`",
        errors_by_class,
        ("class", "source"),
    ),
    gauge("failover_requests_in_flight", "requests that are queued or running", total_of("open")),
    histogram(
        "failover_request_duration_seconds",
        "time from arrival to answer, by the pool that answered; `none` if no pool did",
        durations_of("latency"),
        ("pool",),
    ),
    histogram(
        "failover_queue_time_seconds",
        "time from arrival to the first attempt, by the pool of that attempt",
        durations_of("queue_time"),
        ("pool",),
    ),
    counter(
        "failover_tries_total",
        "attempts (a request sent to a worker), by outcome",
        tries,
        ("pool", "outcome"),
    ),
    counter(
        "failover_handler_errors_total",
        "the workers' answers with a status of 500 or above",
        errors,
        ("pool",),
    ),
    counter(
        "failover_failovers_total",
        "attempts after the first one of a request, except hedges",
        total_of("failovers"),
    ),
    counter(
        "failover_batches_total",
        "messages that carried several requests to a worker",
        total_of("batches"),
    ),
    counter(
        "failover_late_replies_total",
        "worker replies that arrived after their request had ended",
        total_of("late_replies"),
    ),
    counter(
        "failover_clients_gone_total",
        "requests dropped because their client disconnected or cancelled them",
        total_of("clients_gone"),
    ),
    counter(
        "failover_replies_undelivered_total",
        "answers that could not be delivered to their client",
        total_of("replies_undelivered"),
    ),
    gauge("failover_queue_length", "requests that wait in the queue", queue_of("length")),
    gauge(
        "failover_queue_limit",
        "maximum number of requests that may wait in the queue",
        queue_of("limit"),
    ),
    gauge("failover_queue_bytes", "total size of the queued requests", queue_of("bytes")),
    gauge(
        "failover_queue_limit_bytes",
        "limit on the total size of the queued requests",
        queue_of("limit_bytes"),
    ),
    gauge(
        "failover_retry_budget_spent",
        "recent attempts that were charged to the retry budget",
        total_of("retry_budget", "spent"),
    ),
    gauge(
        "failover_retry_budget_allowed",
        "attempts that the retry budget allows at present",
        total_of("retry_budget", "allowed"),
    ),
    gauge("failover_workers", "workers in each state", workers, ("pool", "state")),
    gauge(
        "failover_pool_workers",
        "current number of workers in the pool",
        of_each_pool("workers"),
        ("pool",),
    ),
    gauge(
        "failover_pool_workers_min",
        "lower bound of `workers`",
        of_each_pool("workers_min"),
        ("pool",),
    ),
    gauge(
        "failover_pool_workers_max",
        "upper bound of `workers`",
        of_each_pool("workers_max"),
        ("pool",),
    ),
    counter(
        "failover_workers_started_on_demand_total",
        "workers that autoscaling has added to the pool",
        of_each_pool("started_on_demand"),
        ("pool",),
    ),
    counter(
        "failover_workers_stopped_idle_total",
        "workers that stopped after `scale_down_after`",
        of_each_pool("stopped_idle"),
        ("pool",),
    ),
    gauge(
        "failover_worker_requests_running",
        "requests that this worker holds; only for workers with `concurrency`",
        of_each_worker("running"),
        ("pool", "worker"),
    ),
    gauge(
        "failover_worker_concurrency",
        "requests that this worker may hold at once; only for workers with `concurrency`",
        of_each_worker("concurrency"),
        ("pool", "worker"),
    ),
    gauge(
        "failover_worker_own_memory_bytes",
        "resident memory that only this worker uses",
        of_each_worker("own_memory_bytes"),
        ("pool", "worker"),
    ),
    gauge(
        "failover_worker_shared_memory_bytes",
        "resident memory that this worker shares with other processes; do not add it up",
        of_each_worker("shared_memory_bytes"),
        ("pool", "worker"),
    ),
    counter(
        "failover_worker_restarts_total",
        "worker restarts, by what ended the previous process",
        worker_restarts,
        ("cause",),
    ),
    counter(
        "failover_ejections_total",
        "workers taken out of rotation after repeated failures",
        total_of("ejections"),
    ),
    counter(
        "failover_balancer_restarts_total",
        "balancer processes that replaced a failed one",
        balancer_restarts,
    ),
    gauge(
        "failover_balancer_pulse_seconds",
        "time that the balancer took to answer its last health check",
        pulse,
    ),
)


class StatusCollector(Collector):
    """A Prometheus collector that exports the last status of the cluster."""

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
            family = _FAMILIES[row.type](row.name, row.help, labels=row.labels)
            for reading in row.read(status):
                family.add_metric(*reading)
            yield family


def _buckets(counts: Mapping[int, int], deadline_max_s: float) -> list[tuple[str, float]]:
    """Return the cumulative buckets of a Prometheus histogram: each counts all durations up to its
    limit. The last finite bucket is the first whose limit reaches both LAST_BUCKET_MIN_S and the
    cluster's longest deadline."""
    buckets = []
    for last in BUCKETS:
        buckets.append(
            (repr(LIMITS_S[last]), float(sum(n for c, n in counts.items() if c <= last)))
        )
        if LIMITS_S[last] >= max(LAST_BUCKET_MIN_S, deadline_max_s):
            break
    return [*buckets, ("+Inf", float(sum(counts.values())))]
