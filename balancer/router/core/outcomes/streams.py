"""Streams: results that a worker yields in chunks, each when its client asks for it.

The first request of a stream is like any other, until a worker answers it with a chunk. That worker
then keeps its assignment, and is busy until the stream has ended. The client asks for each further
chunk with a request of its own. This request has a deadline and a timeout like any other, but only
the stream's worker can answer it.

In a process with lanes, ``worker`` below is the stream's lane.
"""

from collections.abc import Container
from math import inf

from balancer.protocol.vocabulary import (
    END_STATUS,
    ClientId,
    Outcome,
    Reason,
    StreamId,
    WorkerReply,
)
from balancer.router.core.actions import CloseStream, Refuse
from balancer.router.core.core_state import CoreState
from balancer.router.core.events import (
    ChunkArrived,
    ChunkAsked,
    ClientGone,
    ReplyArrived,
    StreamClosed,
    StreamKept,
)
from balancer.router.core.health.worker_ejection import update_record
from balancer.router.core.outcomes.replies import Replies
from balancer.router.core.pools.assignment import Assignment
from balancer.router.core.pools.pool import Worker
from balancer.router.core.pools.worker_states import Signal, State
from balancer.router.core.requests.request_lifecycle import Request
from balancer.router.core.requests.requests import Requests
from balancer.router.core.scheduling.attempts import Attempts
from balancer.router.core.time_limits import limits_of_closing, times_out_at
from balancer.router.core.timer_events import StreamIdle
from balancer.router.core.timers import Timer

ENDED_KEPT_MAX = 64
"""If a stream ends without an action of its client, as when its worker dies, its entry stays in
``Streams._streams``. Such stale entries are removed once that table has more entries than this
number plus twice the number of workers and lanes."""


class Stream:
    """The state of a result that a worker is sending to a client chunk by chunk."""

    __slots__ = ("assignment", "timer", "worker")

    def __init__(self, worker: Worker, assignment: Assignment) -> None:
        self.worker = worker
        self.assignment = assignment
        """The worker's assignment for this stream. The stream is open for as long as the worker has
        this very object as its assignment."""
        self.timer: Timer | None = None
        """The timer that ends the stream if the client does not ask for the next chunk. It is None
        while the client has asked, and waits for the worker."""

    @property
    def is_open(self) -> bool:
        return self.worker.assignment is self.assignment


class Streams:
    """Handles the events of streams: their chunks, their ends and their idle timeouts."""

    def __init__(
        self,
        core: CoreState,
        requests: Requests,
        attempts: Attempts,
        replies: Replies,
    ) -> None:
        self._core = core
        self._requests = requests
        self._attempts = attempts
        self._replies = replies
        self._streams: dict[tuple[ClientId, StreamId], Stream] = {}
        """The streams that have sent a chunk, by client and stream id. Some of them may not be open
        any more, for example because their worker has died."""
        self._waiting_for_clients = 0
        """How many streams wait for their client to ask for the next chunk."""

    @property
    def are_open(self) -> bool:
        """Return True if a client may still ask for a chunk."""
        return any(stream.is_open for stream in self._streams.values())

    # --- clients ----------------------------------------------------------------------------------

    def on_chunk_asked(self, event: ChunkAsked, now: float) -> None:
        """Pass a client's request for the next chunk to the stream's worker, or refuse it."""
        arrival = event.arrival
        stream = self._find((arrival.client, event.stream), now)
        if stream is None or not stream.is_open or stream.timer is None:
            refusal = Refuse(arrival.request, Reason.STREAM_OVER, may_have_run=True, arrived_at=now)
            self._core.actions.append(refusal)
            return
        self._stop_waiting(stream)
        request = self._requests.admit_next(arrival, now)
        request.stream = event.stream
        may_be_silent = event.may_be_silent and stream.worker.is_lane
        self._attempts.ask_next(request, stream.worker, now, may_be_silent)
        assert stream.worker.assignment is not None
        stream.assignment = stream.worker.assignment

    def on_closed(self, event: StreamClosed, now: float) -> None:
        """End a stream whose client needs no more of it. If the worker is busy with a chunk, it
        ends the stream after that."""
        for request in self._requests.of(event.client):
            if request.stream == event.stream:
                self._requests.drop(request, is_cancelled=True)
        self._end((event.client, event.stream), now)

    def on_kept(self, event: StreamKept, now: float) -> None:
        """Restart the idle timer of a stream, because its client says that it will ask for more."""
        key = event.client, event.stream
        stream = self._find(key, now)
        if stream is not None and stream.timer is not None:
            self._stop_waiting(stream)
            self._wait_for_client(key, stream, now)

    def _find(self, key: tuple[ClientId, StreamId], now: float) -> Stream | None:
        """Return the stream of which a client wants more, or None if it is over.

        A process with lanes that is to stop waits for its streams only for a limited time. After
        that time, the stream is ended here, unless it has a known length and is still making
        progress.
        """
        stream = self._streams.get(key)
        if stream is None or stream.worker.stalls_at is not None:
            return stream
        lanes = stream.worker.process.lanes
        if lanes is not None and now >= lanes.streams_end_at:
            self._end(key, now)
            return None
        return stream

    def on_client_gone(self, event: ClientGone, now: float) -> None:
        """End all streamed results of a client that has disconnected."""
        for key in [key for key in self._streams if key[0] == event.client]:
            self._end(key, now)

    def end_calls(self, calls: Container[bytes], now: float) -> None:
        """End the streams of these calls, because their clients have not got the first chunk."""
        for key in [key for key, one in self._streams.items() if one.assignment.calls[0] in calls]:
            self._end(key, now)

    def on_idle(self, event: StreamIdle, now: float) -> None:
        """End a stream whose client has not asked for the next chunk within ``stream_idle``, so
        that its worker becomes free."""
        self._end((event.client, event.stream), now)

    def _end(self, key: tuple[ClientId, StreamId], now: float) -> None:
        """Forget a stream. If its worker is waiting for the client, have the worker close the
        stream. A worker that is busy with a chunk is told so when that chunk arrives."""
        stream = self._streams.pop(key, None)
        if stream is not None and stream.timer is not None:
            self._stop_waiting(stream)
            if stream.is_open:
                self._close(stream.worker, now)

    def _stop_waiting(self, stream: Stream) -> None:
        self._core.timers.cancel(stream.timer)
        stream.timer = None
        self._waiting_for_clients -= 1
        is_any_waiting = self._waiting_for_clients > 0
        self._requests.must_read_clients = self._requests.is_draining or is_any_waiting

    def clear_pools_of_chunk_requests(self) -> None:
        """After a change of routes, keep requests for a stream's next chunk away from the pools,
        because only the worker that began the stream can answer them."""
        for stream in self._streams.values():
            for request in self._requests.open_of(stream.assignment):
                request.placement.pools = ()

    def forget_all(self) -> None:
        """Forget all streams, because the balancer is about to end."""
        self._streams.clear()

    # --- workers ----------------------------------------------------------------------------------

    def on_chunk(self, event: ChunkArrived, now: float) -> None:
        """Send a worker's chunk to the client, and reserve the worker for the next chunk. If the
        client no longer waits, have the worker end the stream."""
        worker = self._core.pools.find(event.worker)
        if worker is None or worker.assignment is None:
            return
        # The lane was told to cancel. A chunk that was already on its way is ignored, and only the
        # end of the stream frees the lane.
        if worker.state is State.CANCELLED:
            if event.reply.status == END_STATUS:
                self._replies.on_cancelled(worker, now)
            return
        assignment = worker.assignment
        request = self._requests.find(assignment.requests[0])
        stream = request.stream if request is not None else None
        if request is not None and stream is None:  # the client has not asked for a stream
            reply = WorkerReply(
                Outcome.GARBLED,
                error="it is a chunk of a stream, but the client did not ask for a stream",
            )
            self._replies.on_reply(ReplyArrived(event.worker, reply), now)
        elif event.reply.status == END_STATUS:
            self._on_ended(worker, request, event, now)
        else:
            self._keep_worker(worker, now)
            self._note_progress(worker, event, now)
            if request is None or stream is None:
                self._close(worker, now)
            else:
                key = request.arrival.client, stream
                self._wait_for_client(key, Stream(worker, assignment), now)
                started_at = assignment.limits.started_at
                self._requests.answer(request, event.worker, event.reply, started_at)

    def _on_ended(
        self, worker: Worker, request: Request | None, event: ChunkArrived, now: float
    ) -> None:
        if request is None:
            self._replies.on_stream_closed(worker, now)
            return
        assert request.stream is not None
        self._streams.pop((request.arrival.client, request.stream), None)
        self._replies.on_reply(ReplyArrived(event.worker, event.reply), now)

    def _keep_worker(self, worker: Worker, now: float) -> None:
        """Keep the worker busy with its stream after a chunk. Its attempt timer is stopped until
        the client asks for the next chunk."""
        self._core.timers.cancel(worker.attempt_timer)
        worker.attempt_timer = None
        # A valid reply resets the worker's count of timeouts and invalid replies in a row. But an
        # old stream in one lane may go on while every new request of its process hangs. So in a
        # lane, only the first chunk of a stream resets the count.
        if not worker.is_streaming:
            is_late = worker.state is State.OVERDUE
            update_record(worker.process, {Outcome.ANSWER}, now, is_late=is_late)
        worker.is_streaming = worker.is_lane
        self._core.pools.note_reply(worker)
        self._core.pools.move(worker, Signal.YIELDED)

    def _note_progress(self, worker: Worker, event: ChunkArrived, now: float) -> None:
        """Track whether a response of known length still makes progress (``Worker.stalls_at``).

        The response counts as stalled once its chunks have brought nothing new for
        ``Limits.wait_s``. This is judged only when a chunk arrives, because a long pause between
        two chunks may be the fault of a slow client.
        """
        if event.is_progress:
            worker.stalls_at = inf
        elif worker.stalls_at == inf:
            worker.stalls_at = now + self._core.limits.wait_s
        elif worker.stalls_at is not None and now >= worker.stalls_at:
            worker.stalls_at = None

    def _wait_for_client(self, key: tuple[ClientId, StreamId], stream: Stream, now: float) -> None:
        """Store a stream that waits for its client to ask for the next chunk, and set its idle
        timer."""
        self._end_other(key, stream, now)
        idle = StreamIdle(*key)
        stream.timer = self._core.timers.set(now + self._core.limits.stream_idle_s, idle)
        self._streams[key] = stream
        self._waiting_for_clients += 1
        self._requests.must_read_clients = True
        if len(self._streams) > ENDED_KEPT_MAX + 2 * self._core.pools.count_lanes():
            for old in [old for old, one in self._streams.items() if not one.is_open]:
                self._end(old, now)

    def _end_other(self, key: tuple[ClientId, StreamId], stream: Stream, now: float) -> None:
        """End an earlier stream for which the client has used the same id."""
        earlier = self._streams.get(key)
        if earlier is not None and earlier.worker is not stream.worker:
            self._end(key, now)

    def _close(self, worker: Worker, now: float) -> None:
        """Have the worker end its stream. If that takes too long, the worker is killed."""
        before = worker.assignment
        assert before is not None
        limits = limits_of_closing(worker.pool.limits, before.limits, now)
        assignment = Assignment(before.requests, limits, times_out_at(limits), False, before.calls)
        assignment.is_abandoned = True
        self._attempts.assign(worker, assignment)
        self._core.actions.append(CloseStream(worker.id, limits.timeout_s))
