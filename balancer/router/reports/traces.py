"""Keep traces of the latest requests: their attempts, results and durations.

A *trace* is the history of one request, as the ``trace`` command shows it. Requests with failures
are kept in a list of their own, so that thousands of successful requests do not displace them.
Times are from the balancer's monotonic clock. To convert them into dates, ``to_json`` is given the
current time both by that clock and as a date.
"""

from collections import deque
from collections.abc import Callable, Iterable, Iterator, Sequence
from datetime import UTC, datetime
from heapq import nlargest
from typing import Any, NamedTuple

from balancer.protocol.pool_settings import APP_ROUTE
from balancer.protocol.vocabulary import TRIED_MAX, Exit, RequestId, Sticky
from balancer.protocol.wire.request_names import is_called
from balancer.router.core.pools.pool import Pool
from balancer.router.reports.log_messages import ms
from balancer.router.reports.statistics import Answered

TRACES_MAX = 1000
"""How many traces are kept of successful requests, and how many of requests with failures."""


class AttemptTrace(NamedTuple):
    worker: str
    attempt: int
    started_at: float
    ended_at: float | None
    """When the attempt or its request ended, or None while both go on."""
    ended: str
    """How the attempt ended: "answer", "error", "running" or the kind of its failure."""
    exit: Exit | None = None
    """How the worker has died, if it has and that is known."""


class RequestTrace(NamedTuple):
    request: RequestId
    state: str
    arrived_at: float
    ended_at: float | None
    attempts: Sequence[AttemptTrace]
    status: int | None = None
    reason: str = ""
    error: str = ""
    """The handler's error text, if the handler raised."""
    sticky: Sticky | None = None
    """For a request with a key, which ties it to one worker: whether that worker has answered it or
    another one. None for a request without a key, or without a worker's answer."""
    route: str | None = None
    name: str = ""
    http: str = ""
    """The HTTP method and path of the request. This and ``name`` are normally looked up when the
    trace is shown. They are stored only in traces with failures, because such a trace may be kept
    for longer than the balancer remembers these details of its request."""


class TraceHistory:
    def __init__(
        self,
        request_name: Callable[[int], str],
        method_and_path: Callable[[int], str] | None = None,
    ) -> None:
        self._request_name = request_name
        self._method_and_path = method_and_path
        self._good: deque[Answered | RequestTrace] = deque(maxlen=TRACES_MAX)
        """Successful requests. Most are turned into traces only when a query needs them."""
        self._troubled: deque[RequestTrace] = deque(maxlen=TRACES_MAX)

    def keep(self, trace: RequestTrace, *, is_troubled: bool = True) -> None:
        """Keep the trace of a request that has ended. With ``is_troubled``, it goes into the list
        of requests with failures, and otherwise into that of successful requests."""
        if is_troubled:
            # Copy the trace with its last two fields, ``name`` and ``http``, filled in.
            # ``_replace`` is avoided, because CPython would keep thousands of its temporary tuples
            # in memory.
            named = RequestTrace(*trace[:-2], self._name_of(trace), self._http(trace))
            self._troubled.append(named)
        else:
            self._good.append(trace)

    def keep_answers(self, answers: Iterable[Answered]) -> None:
        """Store the traces of requests that succeeded at the first attempt."""
        self._good.extend(answers)

    def named(self, name: str) -> Iterator[RequestTrace]:
        """Return the traces of the completed requests with this id that are still kept."""
        return (trace for trace in self._all() if is_called(self._name_of(trace), name))

    def _name_of(self, trace: RequestTrace) -> str:
        return trace.name or self._request_name(trace.request)

    def _http(self, trace: RequestTrace) -> str:
        return trace.http or (self._method_and_path(trace.request) if self._method_and_path else "")

    def latest(self, number: int, *, is_troubled: bool) -> list[RequestTrace]:
        """Return the latest traces, oldest first. With ``is_troubled``, return only requests with
        failures."""
        known = self._troubled if is_troubled else self._all()
        return nlargest(number, known, key=lambda trace: trace.ended_at or 0.0)[::-1]

    def _all(self) -> Iterator[RequestTrace]:
        yield from self._troubled
        yield from map(_to_trace, self._good)

    def to_json(
        self, trace: RequestTrace, pools: Iterable[Pool], now: float, date_s: float
    ) -> dict[str, Any]:
        """Return the trace as JSON fields. ``pools`` are the pools that serve the request's route.
        ``now`` is a time of the monotonic clock, and ``date_s`` the same moment in seconds since
        1970."""
        arrived_at = trace.arrived_at
        date = datetime.fromtimestamp(date_s - (now - arrived_at), UTC)
        first = next((one.started_at for one in trace.attempts if one.attempt == 1), None)
        return {
            "request": self._name_of(trace),
            **({"http": self._http(trace)} if self._method_and_path else {}),
            "arrived_at": date.isoformat(timespec="milliseconds"),
            "state": trace.state,
            "status": trace.status,
            "reason": trace.reason,
            "error": trace.error,
            "sticky": trace.sticky,
            "route": None if trace.route == APP_ROUTE else trace.route,
            "pools": list(map(_pool_to_json, pools)),
            "queued_ms": None if first is None else ms(first - arrived_at),
            "took_ms": ms((now if trace.ended_at is None else trace.ended_at) - arrived_at),
            "tries": [
                {
                    "worker": attempt.worker,
                    "attempt": attempt.attempt,
                    "after_ms": ms(attempt.started_at - arrived_at),
                    "took_ms": ms(
                        (now if attempt.ended_at is None else attempt.ended_at) - attempt.started_at
                    ),
                    "ended": attempt.ended,
                    **_exit_to_json(attempt.exit),
                }
                for attempt in trace.attempts[-TRIED_MAX:]
            ],
        }


def _exit_to_json(exit: Exit | None) -> dict[str, str]:
    return {} if exit is None else {"exit": f"{exit.how} {exit.where}".rstrip()}


def _to_trace(answer: Answered | RequestTrace) -> RequestTrace:
    if isinstance(answer, RequestTrace):
        return answer
    request, worker, arrived_at, started_at, ended_at, route = answer
    attempts = (AttemptTrace(worker.slot, 1, started_at, ended_at, "answer"),)
    return RequestTrace(request, "answered", arrived_at, ended_at, attempts, 200, route=route)


def _pool_to_json(pool: Pool) -> dict[str, Any]:
    """Return a pool's name and routing settings as JSON fields for a request's trace."""
    settings = pool.settings
    return {
        "pool": pool.name,
        "weight": settings.weight,
        "policy": settings.policy,
        "overflow": settings.overflow,
    }
