"""Give advice in the log when a cluster is used or set up in a way that cannot work as meant.

Each section of this file detects one such situation.
"""

import math
from collections.abc import Callable, Iterator, Mapping, Sequence
from itertools import combinations, islice

from balancer.config.cluster import Config
from balancer.config.pools import PoolConfig
from balancer.protocol.control.log_events import LogEvent
from balancer.protocol.default_limits import DEFAULT_WAIT_S
from balancer.protocol.net.log_throttle import LogThrottle
from balancer.protocol.pool_settings import APP_ROUTE
from balancer.protocol.vocabulary import RequestId, WorkerId
from balancer.router.core import actions as act
from balancer.router.core import events as ev
from balancer.router.core.dispatcher import Dispatcher
from balancer.router.core.pools.pool import Pool
from balancer.router.reports import log_messages
from balancer.router.reports.log_messages import HANDLER_ERROR, LogMessage, reason_of, shortened
from balancer.router.reports.statistics import Counters
from balancer.router.reports.stream_requests import OpenStream
from balancer.system.text import advice
from balancer.system.text.printable_text import printable_line
from balancer.system.text.units import SECONDS_MAX

# --- a call or a task asks for more time than the cluster gives it --------------------------------

CLIENT_DEFAULT_S = DEFAULT_WAIT_S
"""The timeout that a Python client sends if its user has set none, and the cluster's deadline is
no longer."""


class IgnoredLimits:
    """Warns when a call or a task asks for a longer time limit than the cluster allows.

    Only the first such call gets a warning, and each task gets one. If the cluster's limit is
    changed, the warnings can appear again.
    """

    def __init__(self) -> None:
        self.timeout_max_s = math.inf
        """The caller must pass each request's timeout that is above this value to
        ``about_timeout``. The value is infinite once the warning has been given."""
        self._config = Config()
        self._reported_max_s: float | None = None
        self._task_timeouts_s: dict[str, Mapping[str, float]] = {}
        """For each pool, the limits of its newest worker's tasks, by method name."""
        self._task_warnings: set[str] = set()

    def configure(self, config: Config) -> None:
        self._config = config
        if config.limits.deadline_max_s != self._reported_max_s:
            # Clients round their timeouts to milliseconds.
            self.timeout_max_s = config.limits.deadline_max_s + 0.001

    def about_timeout(self, timeout_s: float) -> list[LogMessage]:
        """Return the warning about a timeout above ``deadline_max``, unless the timeout is a
        client's default or stands for infinity."""
        # A client sends the time that is left, which is a little less than its timeout.
        if timeout_s > SECONDS_MAX / 2 or CLIENT_DEFAULT_S - 1 < timeout_s <= CLIENT_DEFAULT_S:
            return []
        self.timeout_max_s = math.inf
        self._reported_max_s = max_s = self._config.limits.deadline_max_s
        option = self._config.where_to_set("deadline_max")
        return [_limit_warning(advice.long_timeout(round(timeout_s, 1), max_s, option))]

    def set_tasks(self, slot: str, timeouts_s: Mapping[str, float] | None) -> None:
        """Record the ``@task(try_timeout=…)`` limits of a worker that has become ready."""
        self._task_timeouts_s[slot.rpartition("-")[0]] = timeouts_s or {}

    def about_tasks(self) -> list[LogMessage]:
        """Return a warning for each task whose own ``try_timeout`` cannot take effect, because a
        shorter limit of its pool ends the work first. Warnings that were already given are left
        out."""
        messages = []
        for pool in self._config.pools:
            for method, task_s in self._task_timeouts_s.get(pool.name, {}).items():
                task = f"{pool.name}.{method}" if method else pool.name
                if not (text := self._why_ignored(task, task_s, pool)):
                    continue
                if text not in self._task_warnings:
                    self._task_warnings.add(text)
                    messages.append(_limit_warning(text))
        return messages

    def _why_ignored(self, task: str, task_s: float, pool: PoolConfig) -> str:
        limits, fix = self._config.for_pool(pool).limits, self._config.fix_for_long_jobs(pool)
        if task_s <= limits.try_timeout_s:
            return ""
        return advice.long_task_limit(
            task, task_s, limits.try_timeout_s, fix, is_default=limits.has_default_limit
        )


def _limit_warning(text: str) -> LogMessage:
    return LogMessage("warning", text, {"event": LogEvent.LIMIT_IGNORED})


# --- requests wait while a later pool of endpoints is idle ----------------------------------------
# Endpoints are the addresses of workers that the user has started separately. The order of the
# pools is the order of failover.

REQUESTS_EXAMINED_MAX = 100
"""How many of a pool's waiting requests are examined at most, so that a long queue does not make
the check slow."""


class IdleEndpoints:
    """Creates one warning for each pool of endpoints that is idle while an earlier pool is full.

    The user may have added the endpoints to get more capacity. But a later pool is only a fallback:
    it gets just the requests that the earlier pools cannot answer.
    """

    def __init__(self) -> None:
        self._reported: set[str] = set()

    def advice(self, dispatcher: Dispatcher) -> list[LogMessage]:
        messages = []
        for busy, idle in combinations(dispatcher.pools, 2) if len(dispatcher.queue) else ():
            if idle.name not in self._reported and _could_help(idle, busy, dispatcher):
                self._reported.add(idle.name)
                text = (
                    f"requests wait for pool '{busy.name}' while pool '{idle.name}' is idle, "
                    f"because '{idle.name}' is only a fallback; to share the work, list its "
                    f"endpoints in the pool '{busy.name}' instead, or give '{busy.name}' the "
                    f'option overflow = "{idle.name}"'
                )
                fields = {"event": LogEvent.IDLE_ENDPOINTS, "pool": idle.name}
                messages.append(LogMessage("warning", text, fields))
        return messages


def _could_help(idle: Pool, busy: Pool, dispatcher: Dispatcher) -> bool:
    """Return True if an idle endpoint of the pool ``idle`` could take a request that waits for the
    full pool ``busy``. Return False if the user has set ``weight`` or ``overflow``, and so has
    already chosen how the two pools share the work."""
    is_chosen = busy.overflow is idle or idle.settings.weight is not None
    if is_chosen or busy.idle or busy.spares or not busy.serving:
        return False
    waiting = islice(dispatcher.queue.all_in(busy), REQUESTS_EXAMINED_MAX)
    has_idle_endpoint = any(not worker.is_ours for worker in idle.idle.values())
    return has_idle_endpoint and any(idle in request.placement.pools for request in waiting)


# --- a pool's handler raises for every request ----------------------------------------------------
# The balancer only warns, and replaces no worker, because a series of bad inputs looks the same as
# broken workers.

ERRORS_IN_A_ROW = 20


class FailingPools:
    """Warns when a pool's handler has raised an exception for ERRORS_IN_A_ROW requests in a row.

    It is called only for errors, so a successful request costs nothing here. To find out whether
    there was a success between two errors, it compares the pool's counter of successes.
    """

    def __init__(self, counters: Counters) -> None:
        self._counters = counters
        self._runs: dict[str, tuple[int, int]] = {}
        """For each pool: its total number of successes when its latest series of errors began, and
        the number of errors in that series."""
        self._once_a_minute = LogThrottle()

    def messages(self, now: float, answer: act.Answer) -> list[LogMessage]:
        """Return the warning if this answer brings the pool's series of handler errors to
        ERRORS_IN_A_ROW, at most once a minute for each pool. Call this after the answer was added
        to the counters."""
        if reason_of(answer.reply) != HANDLER_ERROR or answer.route == APP_ROUTE:
            return []
        pool = answer.worker.slot.rpartition("-")[0]
        successes = self._counters.worker(answer.worker.slot).pool.successes
        earlier_successes, errors = self._runs.get(pool, (successes, 0))
        errors = errors + 1 if successes == earlier_successes else 1
        self._runs[pool] = successes, errors
        if errors != ERRORS_IN_A_ROW or not self._once_a_minute.allows(pool, now):
            return []
        text = (
            f"pool '{pool}' has raised an exception for {errors} requests in a row. If its workers "
            "are broken, for example by a lost database connection, change the handler to call "
            "replace_worker(error), and to raise Retry if the request may run again. Then restart "
            "the workers"
        )
        return [LogMessage("warning", text, {"event": LogEvent.CLUSTER, "pool": pool})]


# --- all workers of a pool wait for calls to that pool --------------------------------------------
# If every worker of a pool waits for an inner call to that same pool, no worker is free to answer,
# and the pool is deadlocked. The balancer only reports this. It refuses no inner call for this
# reason, because a handler may go on without the answer.


class InnerCalls:
    """Finds the deadlocked pools.

    Each chunk of a streamed result is a request of its own. ``first_of`` maps such a request to the
    request that began its stream, and any other request to itself.
    """

    def __init__(self, first_of: Callable[[RequestId], RequestId]) -> None:
        self._first_of = first_of
        self._deadlocked: dict[str, set[int]] = {}
        """For each pool that was deadlocked, by name: the outer requests that its workers were
        running in its latest deadlock."""
        self._once_a_minute = LogThrottle()

    def advice(self, dispatcher: Dispatcher, now: float) -> list[LogMessage]:
        """Return a warning for each pool that is deadlocked now, at most once a minute for each."""
        messages = []
        for pool in dispatcher.pools:
            outers = set() if pool.idle or pool.spares else {*_outers_waiting_for(pool, dispatcher)}
            if outers and self._occupy_all_workers(outers, pool):
                self._deadlocked[pool.name] = outers
                if self._once_a_minute.allows(pool.name, now):
                    messages.append(log_messages.deadlocked(pool.name))
        return messages

    def was_deadlocked(self, requests: Sequence[RequestId]) -> bool:
        """Return True if one of these requests was part of a pool's latest deadlock. The log then
        does not recommend a longer timeout, which would not have helped."""
        firsts = {*map(self._first_of, requests)}
        return any(firsts & outers for outers in self._deadlocked.values())

    def _occupy_all_workers(self, outers: set[int], pool: Pool) -> bool:
        """Return True if every worker of the pool is busy, and each running attempt or batch
        includes one of these outer requests."""
        at_work = [worker.at_work() for worker in pool.workers.values()]
        running = [
            lane.assignment.requests
            for lanes in at_work
            for lane in lanes
            if lane.assignment is not None
        ]
        are_all_busy = bool(at_work) and all(at_work)
        return are_all_busy and all(outers & {*map(self._first_of, ids)} for ids in running)


def _outers_waiting_for(pool: Pool, dispatcher: Dispatcher) -> Iterator[int]:
    """Yield the outer request of each inner call that is queued for this pool. If an outer request
    is itself an inner call, also yield its outer request, and so on."""
    inner = [one for one in dispatcher.requests() if one.arrival.outer is not None]
    outer_of: dict[int, int | None] = {one.id: one.arrival.outer for one in inner}
    for request in inner:
        if request.id in dispatcher.queue and pool in request.placement.pools:
            outer = request.arrival.outer
            while outer is not None:
                yield outer
                outer = outer_of.pop(outer, None)


# --- streams that nobody reads delay a stop -------------------------------------------------------

UNREAD_AFTER_S = 2.0
STREAMS_NAMED_MAX = 5


class UnreadStreams:
    """During a shutdown, warns about streams that delay it because their clients have stopped
    reading. A stream counts as unread if its client has neither asked for a chunk nor sent ``keep``
    between two checks. Each stream is reported only once."""

    def __init__(
        self, streams: Mapping[WorkerId, OpenStream], request_name: Callable[[RequestId], str]
    ) -> None:
        self._streams = streams
        self._request_name = request_name
        self._waiting: set[tuple[RequestId, int]] = set()
        """The streams that were waiting for their clients at the previous check. Each is stored as
        the id of the request for its latest chunk, and its number of keeps."""
        self._reported: set[OpenStream] = set()

    def check(self) -> list[LogMessage]:
        """Return a warning if further streams are unread. Call this every UNREAD_AFTER_S."""
        waiting = [s for s in self._streams.values() if s.awaits_client and s not in self._reported]
        unread = [stream for stream in waiting if (stream.latest, stream.keeps) in self._waiting]
        self._waiting = {(stream.latest, stream.keeps) for stream in waiting}
        self._reported.update(unread)
        if not unread:
            return []
        names = ", ".join(
            f"request {self._request_name(stream.first.request)} in {stream.first.worker.slot}"
            for stream in unread[:STREAMS_NAMED_MAX]
        )
        if len(unread) > STREAMS_NAMED_MAX:
            names += f" and {len(unread) - STREAMS_NAMED_MAX} more"
        text = (
            f"the shutdown waits for an open stream that is not being read ({names}). It waits no "
            "longer than drain_timeout. Read each stream to its end, or close() it, before you "
            "stop the cluster"
        )
        return [LogMessage("warning", text, {})]


# --- an idle worker is not stopped ----------------------------------------------------------------
# A pool with a range of workers, such as ``1..8``, stops those that stay idle. But it keeps a
# worker that has background work, such as a running thread.


class BackgroundWork:
    """Creates the log message about a worker's background work. The balancer asks an idle worker
    again and again, but each worker process gets only one message."""

    def __init__(self) -> None:
        self._reported: dict[str, int] = {}
        """For each worker's name (slot): the number (incarnation) of its latest process that a
        message was created for."""

    def messages(self, event: ev.IdleAnswered) -> list[LogMessage]:
        """Return the log message about the background work that a worker has reported. The list is
        empty if the worker has no such work, or if its process already had a message."""
        slot = event.worker.slot
        if not event.background_work or self._reported.get(slot) == event.worker.incarnation:
            return []
        self._reported[slot] = event.worker.incarnation
        work = printable_line(shortened(event.background_work))
        text = f"worker {slot} is not stopped although it is idle: it has background work ({work})"
        return [LogMessage("info", text, {"event": LogEvent.BACKGROUND_WORK, "worker": slot})]
