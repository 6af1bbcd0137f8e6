"""Describe what workers are doing now, for the status, the traces and the log.

The facts come from the core. A *holder* is whatever has a request: a worker without lanes, or a
lane.
"""

from collections.abc import Callable, Iterator, Mapping, Sequence

from balancer.protocol.control.balancer_protocol import WorkerActivity
from balancer.protocol.vocabulary import RequestId, WorkerId
from balancer.router.core.dispatcher import Dispatcher
from balancer.router.core.pools.lanes import Lanes
from balancer.router.core.pools.pool import Pool, Worker
from balancer.router.core.pools.worker_states import IN_ROTATION, State
from balancer.router.reports.log_messages import ms
from balancer.router.reports.stream_requests import OpenStream

LONG_STREAM_S = 1.0
"""How long a stream must have run before the log blames it for making other requests wait. A
shorter stream may be just an ordinary large reply."""


class Activities:
    """Describes each worker by the requests that it has. A stream counts as one request, which has
    been running since its first chunk was asked for."""

    def __init__(
        self,
        streams: Mapping[WorkerId, OpenStream],
        names: Callable[[Sequence[RequestId]], str | None],
    ) -> None:
        self._streams = streams
        self._names = names

    def describe(self, worker: Worker, now: float) -> WorkerActivity:
        """Return what a worker process is doing now, for the status."""
        activity: WorkerActivity = {"state": worker.state.value}
        if worker.state is State.LAST_RESORT:
            activity["state"] = "busy"
        if worker.state is State.ASKED:
            activity["state"] = "idle"
        if worker.state is State.EJECTED and worker.timer is not None:
            activity["back_in_s"] = round(worker.timer.when - now, 1)
        if worker.assignment is not None:
            activity["overdue_s"] = round(now - worker.assignment.times_out_at, 1)
        if holders := worker.at_work():
            activity["request"] = self._names_in(holders)
            activity["request_age_ms"] = ms(now - self.started_at(holders[0]))
        if worker.lanes is not None:
            activity.update(self._describe_lanes(worker, worker.lanes))
        return activity

    def _describe_lanes(self, worker: Worker, lanes: Lanes[Worker]) -> WorkerActivity:
        activity: WorkerActivity = {"running": worker.load, "concurrency": lanes.limit}
        if worker.state in IN_ROTATION:
            # The core calls a process idle as long as it has a free lane. The status shows it as
            # busy as soon as it has any request.
            activity["state"] = "busy" if lanes.running else "idle"
        if lanes.is_silent:
            activity["why"] = "answers no heartbeats, so it gets no new requests"
        elif lanes.is_blocked:
            blocker = f" by request {self._names_in([lanes.blocker])}" if lanes.blocker else ""
            activity["why"] = f"its event loop is blocked{blocker}"
        elif lanes.is_withdrawn:
            activity["state"] = "draining"
            activity["why"] = "ends after its current requests"
        elif lanes.is_reserved:
            activity["why"] = (
                "is reserved for requests that may have killed workers; runs them one at a time"
            )
        return activity

    def _names_in(self, holders: Sequence[Worker]) -> str | None:
        return self._names(
            [id for one in holders if one.assignment for id in one.assignment.requests]
        )

    def started_at(self, holder: Worker) -> float:
        """Return when a busy worker or lane began its request."""
        stream = self._streams.get(holder.id)
        if stream is not None:
            return stream.first.started_at
        assert holder.assignment is not None
        return holder.assignment.limits.started_at

    def pools_held_by_streams(self, dispatcher: Dispatcher, now: float) -> Iterator[Pool]:
        """Yield the pools in which requests wait because long streams occupy all workers. Pools
        that can still start more workers, or are starting one, are left out."""
        for pool in dispatcher.pools:
            if not pool.idle and not pool.spares and dispatcher.queue.count_in(pool):
                holders = pool.at_work()
                if holders and all(self._has_long_stream(one, now) for one in holders):
                    yield pool

    def _has_long_stream(self, holder: Worker, now: float) -> bool:
        return holder.id in self._streams and now - self.started_at(holder) >= LONG_STREAM_S
