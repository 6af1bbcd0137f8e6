"""The table of all events: the values of the field ``event`` in the log and in ``events``.

The manual's table of events is generated from it. The text of a line that both the launcher and the
balancer write is here, too, and so is the class that keeps recent events.
"""

from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from enum import StrEnum
from heapq import merge
from typing import Any, Self

OF_REQUEST = "of a request"
"""The trait of an event that may come for every request. Such events are kept apart from the
others, so that they do not displace a worker's death."""
HARMLESS = "harmless"
"""The trait of an event whose text cannot quote an exception. With ``--hide-errors``, the dashboard
hides the texts of all other events. ``malformed`` has the text of a ``BadRequest``, which is meant
for the caller, and ``stack`` has only files, line numbers and names of functions."""

LAST_LINES_TO_OWNER_S = 10.0
"""How long a stopping launcher waits for the program of a ``Cluster`` to read the rest of the
log."""


class LogEvent(StrEnum):
    """Each member has its name in the log, its meaning and its traits."""

    meaning: str
    traits: tuple[str, ...]

    def __new__(cls, name: str, meaning: str = "", *traits: str) -> Self:
        event = str.__new__(cls, name)
        event._value_, event.meaning, event.traits = name, meaning, traits
        return event

    # Workers
    READY = "ready", "a worker can take requests", HARMLESS
    DIED = "died", "a worker's process has ended"
    FAILED = "failed", "a worker cannot start"
    HUNG = "hung", "a worker is killed because it hangs or is frozen"
    MEMORY = "memory", "a worker is killed because it has exceeded `memory_limit`"
    STACK = "stack", "the stack trace of a worker that was killed", HARMLESS
    REPLACED = "replaced", "a worker's new process has taken over from its old process"
    DRAINED = "drained", "a drained worker has exited"
    RETIRED = "retired", "a worker that was removed from its pool has exited"
    SCALED = "scaled", "autoscaling has started or stopped workers"
    BACKGROUND_WORK = (
        "background_work",
        "autoscaling does not stop an idle worker, because it has background work; logged once",
    )
    SPOILT = "spoilt", "a worker has failed or hung in several requests in a row"
    PAUSED = "paused", "a worker gets no requests for a moment, after repeated errors"
    EJECTED = "ejected", "a worker has failed repeatedly, and is avoided for a while"
    READMITTED = "readmitted", "an ejected worker gets requests as usual again"

    # Remote workers
    LOST = "lost", "the connection to a worker has ended"
    UNUSABLE = "unusable", "no usable worker is found at the address of a remote worker"
    RESTART = (
        "restart",
        (
            "a remote worker restarts, because of a command or a limit such as `max_requests`. As "
            "an `error`, the event means that the worker could not be recycled. As a `warning`, "
            "it means that one of the pool's limits does not apply to the worker, or that the "
            "worker has missed a restart and keeps serving"
        ),
    )
    IDLE_ENDPOINTS = "idle_endpoints", "a fallback pool is idle while requests wait; logged once"

    # Workers with lanes
    CANCELLED = (
        "cancelled",
        "a request hangs in a worker with `--concurrency`, and is cancelled",
        OF_REQUEST,
    )
    NOT_CANCELLED = (
        "not_cancelled",
        "a hung request cannot be cancelled, or blocks the event loop, so its worker is replaced",
    )
    BLOCKED = "blocked", "a worker's event loop has not run for 2 s"
    UNBLOCKED = "unblocked", "a blocked event loop runs again"
    STREAMS_ENDED = "streams_ended", "a stopping worker's streams end with 503 `stream_over`"

    # Requests
    TRY_FAILED = "try_failed", "an attempt has failed, or was declined", OF_REQUEST, HARMLESS
    FAILED_OVER = "failed_over", "a request is answered after a failover", OF_REQUEST, HARMLESS
    HEDGED = (
        "hedged",
        "a request is answered after `hedge_after` had sent it to a second worker",
        OF_REQUEST,
        HARMLESS,
    )
    HANDLER_ERROR = "handler_error", "a handler has raised an exception", OF_REQUEST
    APP_ERROR = "app_error", "a web application has answered with a 5xx", OF_REQUEST
    MALFORMED = "malformed", "a worker has answered with a 400", OF_REQUEST, HARMLESS
    TOO_LARGE = (
        "too_large",
        "a request exceeds its worker's size limit after it is converted to that worker's encoding",
        OF_REQUEST,
    )
    REFUSED = "refused", "the balancer itself has answered with an error", OF_REQUEST
    LEFT_OUT = (
        "left_out",
        "some events about requests were not logged, because there were too many in a short time",
        OF_REQUEST,
    )

    # Advice
    OVERLOADED = "overloaded", "requests are refused because they would wait too long"
    DEADLOCKED = "deadlocked", "all workers of a pool wait for calls to that same pool"
    HELD_BY_STREAMS = "held_by_streams", "requests wait because streams hold all workers"
    BATCHES_OF_ONE = "batches_of_one", "a handler has `batch()`, but `batch_max` is 1"
    LIMIT_IGNORED = (
        "limit_ignored",
        (
            "a time limit is longer than the cluster allows; logged once. Either a call's "
            "`timeout` exceeds `deadline_max`, or a task's `try_timeout` exceeds that of its "
            "pool. A `timeout` that is infinite or exactly 30 s is not reported"
        ),
    )
    FULL = "full", "the limit of connections is reached, so no further client can connect"

    # The cluster's own processes
    CLUSTER = (
        "cluster",
        "any other message about the cluster as a whole, such as its start or stop",
    )
    COMMAND = "command", "a command such as `scale` was given"
    BALANCER = "balancer", "the balancer's process has died, is frozen, or is back"
    TEMPLATE = "template", "a message about the process from which `preload` forks a pool's workers"


EVENTS_OF_REQUESTS = frozenset(one for one in LogEvent if OF_REQUEST in one.traits)
HARMLESS_EVENTS = frozenset(one for one in LogEvent if HARMLESS in one.traits)


def is_of_request(record: Mapping[str, Any]) -> bool:
    """Return True for an event that may come for every request. Some of these lack the field
    ``event``, such as the successful answer to a request with a ``key``."""
    return record["event"] in EVENTS_OF_REQUESTS if "event" in record else "request" in record


class RecentEvents:
    """The latest events. The limit applies separately to two kinds, events about requests and all
    others, so that thousands of requests do not displace a worker's death."""

    def __init__(self, limit: int, records: Iterable[dict[str, Any]] = ()) -> None:
        self._of_requests: deque[tuple[int, dict[str, Any]]] = deque(maxlen=limit)
        self._others: deque[tuple[int, dict[str, Any]]] = deque(maxlen=limit)
        self._number = 0
        for record in records:
            self.append(record)

    def append(self, record: dict[str, Any]) -> None:
        self._number += 1
        kept = self._of_requests if is_of_request(record) else self._others
        kept.append((self._number, record))

    def __len__(self) -> int:
        return len(self._of_requests) + len(self._others)

    def __iter__(self) -> Iterator[dict[str, Any]]:
        """Yield the events, oldest first."""
        return (record for _, record in merge(self._of_requests, self._others))


def stop_ran_out_of_time(cut_off: str) -> str:
    """Return the warning with which the balancer or the launcher says what a stop has cut off."""
    return f"the stop ran out of time, and cut off {cut_off}: raise drain_timeout to wait longer"
