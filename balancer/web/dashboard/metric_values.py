"""Read the value of each metric from a status.

Label values come from bounded sets only: the configured pools, and the constants below.
"""

from collections import Counter, defaultdict
from collections.abc import Callable, Iterator, Mapping
from typing import Any, NamedTuple

from balancer.control.histogram import from_json
from balancer.core.events import STATUS, Why

Status = Mapping[str, Any]
Reading = tuple[tuple[str, ...], float]
"""The label values and the metric's value."""


class Durations(NamedTuple):
    """The value of a histogram metric for one set of label values."""

    labels: tuple[str, ...]
    counts: Mapping[int, int]
    """Count by class number, as in ``Histogram.counts``."""
    sum_s: float


NONE = "none"
"""The pool of a request that was sent to no worker, and the reason of a successful answer."""
STATES = (
    *("starting", "connecting", "idle", "busy", "overdue", "ejected", "draining", "drained"),
    *("down", "failed"),
)
OUTCOMES = ("answer", *(why.value for why in Why))
CAUSES = ("signal", "exit", "hung", "unresponsive", "startup", "by_hand", "recycled")
REASONS = {
    "malformed": 400,
    "handler_error": 500,
    **{reason.value: status for reason, status in STATUS.items()},
}
"""Reasons and their status. An error that a worker returns has one of the reasons of its status."""
STATUSES = tuple(sorted({200, *REASONS.values()}))


def requests(status: Status) -> Iterator[Reading]:
    """Count each answer once, by status and reason.

    The status contains two separate counts, by status and by reason. Answers of a status that none
    of its reasons accounts for get the reason NONE.
    """
    totals = status["totals"]
    if not totals:
        return
    by_status, by_reason = totals["by_status"], totals["by_reason"]
    for code in STATUSES:
        rest = by_status.get(str(code), 0)
        for reason in (reason for reason, status_code in REASONS.items() if status_code == code):
            count = min(rest, by_reason.get(reason, 0))
            yield (str(code), reason), count
            rest -= count
        if rest or code == 200:
            yield (str(code), NONE), rest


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


def durations_of(which: str) -> Callable[[Status], Iterator[Durations]]:
    """Return a reader for the durations in this field of each pool."""

    def read(status: Status) -> Iterator[Durations]:
        counts: dict[str, Counter[int]] = {}
        sums_s: defaultdict[str, float] = defaultdict(float)
        for pool in status["pools"]:
            name = pool["name"] or NONE  # a configured pool may have this name, too
            counts.setdefault(name, Counter()).update(from_json(pool[which]["counts"]))
            sums_s[name] += pool[which]["sum_s"]
        for name in counts:
            yield Durations((name,), counts[name], sums_s[name])

    return read


def workers(status: Status) -> Iterator[Reading]:
    found = Counter((worker["pool"], worker["state"]) for worker in status["workers"])
    pools = dict.fromkeys(pool["name"] for pool in status["pools"] if pool["name"])
    pools |= dict.fromkeys(worker["pool"] for worker in status["workers"])
    for pool in pools:
        for state in STATES:
            yield (pool, state), found[pool, state]


def worker_restarts(status: Status) -> Iterator[Reading]:
    for cause in CAUSES:
        yield (cause,), status["restarts"].get(cause, 0)


def queue_of(field: str) -> Callable[[Status], Iterator[Reading]]:
    """Return a reader for a field of the queue.

    Only the balancer knows the queue's length. The limits are known even if it does not respond.
    """

    def read(status: Status) -> Iterator[Reading]:
        if status["totals"] or field.startswith("limit"):
            yield (), status["queue"][field]

    return read


def total_of(*path: str) -> Callable[[Status], Iterator[Reading]]:
    """Return a reader for one of the totals; ``path`` leads to it through nested objects."""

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
