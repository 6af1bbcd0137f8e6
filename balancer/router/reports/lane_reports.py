"""Count the busy time of workers that run several requests at once, and log their problems.

This module logs when the event loop of a worker with lanes is blocked, and when its streams are cut
off because the worker is being stopped. It also creates the hint that recommends ``--concurrency``,
or a higher value for it.
"""

from collections.abc import Callable, Mapping, Sequence

from balancer.config.cluster import Config
from balancer.protocol.net.log_throttle import LogThrottle
from balancer.protocol.vocabulary import RequestId, WorkerId
from balancer.router.core import actions as act
from balancer.router.core import events as ev
from balancer.router.core.dispatcher import Dispatcher
from balancer.router.core.pools.pool import Worker
from balancer.router.reports import concurrency_messages
from balancer.router.reports.log_messages import LogMessage
from balancer.router.reports.open_attempts import OpenAttempts
from balancer.router.reports.statistics import Counters
from balancer.router.reports.stream_requests import OpenStream
from balancer.router.reports.worker_activity import Activities


class LaneReports:
    """Reports on whole worker processes with lanes. Most events and actions name only a lane, so
    this class looks up the process that the lane belongs to."""

    def __init__(
        self,
        *,
        find_worker: Callable[[WorkerId], object],
        names: Callable[[Sequence[RequestId]], str | None],
        streams: Mapping[WorkerId, OpenStream],
        activities: Activities,
        attempts: OpenAttempts,
        counters: Counters,
        fix_for_long_jobs: Callable[[str], str],
        config: Callable[[], Config],
    ) -> None:
        self._find_worker = find_worker
        self._names = names
        self._streams = streams
        self._activities = activities
        self._attempts = attempts
        self._counters = counters
        self._fix_for_long_jobs = fix_for_long_jobs
        self._config = config
        self._stream_notes = LogThrottle()

    def record(
        self, now: float, event: ev.Event | None, actions: Sequence[act.Action]
    ) -> list[LogMessage]:
        """Count the busy time of workers with lanes, and return the messages about their
        processes."""
        messages: list[LogMessage] = []
        for action in actions:
            if type(action) is act.Answer or type(action) is act.ReplyDropped:
                self._count_busy_lane(action.worker, action.started_at, now)
            elif type(action) is act.AttemptFailed:
                self._count_busy_lane(action.worker, now - action.took_s, now)
            elif type(action) is act.CloseStream and isinstance(
                event, ev.ChunkAsked | ev.StreamKept
            ):
                # The stream is closed although its client has just asked for more. So the balancer
                # has ended it because the worker is to stop.
                messages += self._record_ended_stream(action.worker, now)
        if type(event) is ev.WorkerBlocked and (process := self._process_with_lanes(event.worker)):
            assignments = [one.assignment for one in process.at_work() if one.id.lane == event.lane]
            blocker = self._names([id for one in assignments if one for id in one.requests])
            messages.append(
                concurrency_messages.blocked(
                    event, blocker, self._config().where_to_set("concurrency")
                )
            )
        elif type(event) is ev.WorkerUnblocked and self._process_with_lanes(event.worker):
            messages.append(concurrency_messages.unblocked(event.worker.slot))
        return messages

    def _record_ended_stream(self, lane: WorkerId, now: float) -> list[LogMessage]:
        """Record that a stream was ended because its worker process is to stop. Return a log
        message at most once a minute for each process."""
        if lane in self._streams:
            self._attempts.add_ended_stream(self._streams[lane].first.request)
        if self._stream_notes.allows(f"ended in {lane.slot} {lane.incarnation}", now):
            fix = self._fix_for_long_jobs(lane.slot)
            return [concurrency_messages.streams_ended(lane.slot, fix)]
        return []

    def _count_busy_lane(self, lane: WorkerId, started_at: float, now: float) -> None:
        """Add an attempt that has ended in a lane to the busy time of the lane's worker process.

        The lanes of a process overlap in time, and such time must count once. ``record_busy``
        ensures that by ignoring all time before the end of the period that it recorded last. If an
        older request is still running in another lane, its time so far would therefore be ignored
        when it ends. So the period recorded here begins at the start of the oldest running request.
        """
        if not lane.lane:
            return
        process = self._process_with_lanes(lane)
        if process is not None and process.lanes is not None and process.lanes.running:
            oldest = next(iter(process.lanes.running))
            started_at = min(started_at, self._activities.started_at(oldest))
        self._counters.worker(lane.slot).record_busy(started_at, now)

    def _process_with_lanes(self, worker: WorkerId) -> Worker | None:
        found = self._find_worker(worker)
        if isinstance(found, Worker) and found.process.lanes is not None:
            return found.process
        return None

    def is_blocked(self, worker: WorkerId) -> bool:
        process = self._process_with_lanes(worker)
        return process is not None and process.lanes is not None and process.lanes.is_blocked

    def advice(self, dispatcher: Dispatcher, now: float) -> list[LogMessage]:
        """Return a hint for each pool in which requests wait because streams occupy all workers, at
        most once a minute for each pool."""
        if not self._streams:
            return []
        return [
            concurrency_messages.held_by_streams(pool, self._config())
            for pool in self._activities.pools_held_by_streams(dispatcher, now)
            if self._stream_notes.allows(f"hold {pool.name}", now)
        ]
