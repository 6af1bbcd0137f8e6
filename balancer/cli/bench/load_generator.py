"""Send requests when they are due and record their results, in one loop on one thread.

The loop uses the client's connection directly, without a task, a future or a thread for each
request. As with a normal client, the connection sends unanswered requests again if the balancer
dies.
"""

import select
from collections.abc import Callable
from time import monotonic

from balancer.cli.bench.results import RunStats
from balancer.cli.bench.schedule import BenchPlan, schedule_of
from balancer.client.call import Call, PackedRequest
from balancer.client.connection.addresses import Target
from balancer.client.connection.connection import Connection
from balancer.client.connection.several_addresses import SeveralAddresses, connect

TICK_S = 0.1


class LoadGenerator:
    """Sends a benchmark's requests to one cluster, and records the results in ``stats``."""

    def __init__(
        self, address: str, plan: BenchPlan, started_at: float, key: str | None = None
    ) -> None:
        self.schedule = schedule_of(plan)
        self.stats = RunStats(plan.duration_s)
        self._request = PackedRequest(plan.payload, plan.timeout_s)
        self._started_at = started_at
        # The connection keeps a value of our choice with each call, as ``call.owner``. Here that is
        # the time at which the request was due, from which its latency is measured.
        self._connection: Connection[float] | SeveralAddresses[float] = connect(
            Target(address, key), started_at
        )
        self._next_tick_s = 0.0
        self.is_interrupted = False
        """True once ``interrupt`` was called."""
        self.is_unreachable = False
        """True if no connection was established before the first request timed out."""
        self.refusal: str | None = None
        """The error text if the cluster has refused the benchmark's encryption key before it
        answered any request."""

    def interrupt(self, *_signal: object) -> None:
        """End the benchmark soon, without waiting for answers. Safe to call in a signal handler."""
        self.is_interrupted = True

    def run(self, on_tick: Callable[[float], None]) -> float:
        """Send the load until it is done or interrupted. Return the duration in seconds.

        ``on_tick`` is called about ten times a second.
        """
        connection = self._connection
        stats = self.stats
        schedule = self.schedule
        while not (self.is_interrupted or self.is_unreachable or self.refusal is not None):
            now = monotonic()
            now_s = now - self._started_at
            for due_s in schedule.due(now_s, stats.open_now):
                connection.submit(self._request, due_s, now)
                stats.sent += 1
            connection.advance(now)
            if now_s >= self._next_tick_s:
                self._next_tick_s = now_s + TICK_S
                on_tick(now_s)
            if connection.ended:
                at_s = monotonic() - self._started_at
                while connection.ended:
                    self._record(connection.ended.popleft(), at_s)
            elif not stats.open_now and schedule.is_over(now_s):
                break
            elif not connection.has_news():
                self._sleep()
        stats.record_interrupted()
        connection.close()
        return monotonic() - self._started_at

    def _record(self, call: Call[float], at_s: float) -> None:
        reply = call.reply()
        is_answer = isinstance(call.answer, bytes)
        self.stats.record_end(at_s, at_s - call.owner, reply, is_answer=is_answer)
        if reply.reason == "unreachable" and not self.stats.answered:
            self.is_unreachable = True
        elif reply.status == 401 and not self.stats.answered:
            self.refusal = reply.error

    def _sleep(self) -> None:
        now_s = monotonic() - self._started_at
        deadline_s = self._connection.next_deadline() - self._started_at
        until_s = min(self.schedule.next_due_s(), deadline_s, self._next_tick_s)
        # select takes a timeout in microseconds. poll and epoll round it to whole milliseconds,
        # which would delay the requests that are due.
        select.select(self._connection.filenos(), (), (), max(0.0, until_s - now_s))
