"""Report each stream as one request in logs, traces and metrics.

For the core, the client's call for each chunk of a stream is a request of its own. For users, the
whole stream is one request: it has the id of the first of these requests, and ends when the stream
does. This module rewrites the core's actions accordingly, before they are counted and logged.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from weakref import WeakValueDictionary

from balancer.protocol.vocabulary import (
    CHUNK_STATUS,
    END_STATUS,
    TRIED_MAX,
    AttemptFailure,
    ClientId,
    Outcome,
    Reason,
    RequestId,
    StreamId,
    UnfinishedAttempt,
    WorkerId,
    WorkerReply,
)
from balancer.router.core import actions as act
from balancer.router.core import events as ev

LEFT_MAX = 1000
_COMPLETE = WorkerReply(Outcome.ANSWER, 200)
_CLIENT_HAS_LEFT = ev.StreamClosed, ev.ClientGone, ev.RequestArrived, ev.RequestsArrived
"""The events that close a stream because of its client. An arrival does so if it is resent."""


class OpenStream:
    """What logs and metrics need to know about a streamed result that is still being sent."""

    def __init__(self, first: act.Answer) -> None:
        self.first = first
        """The answer with the first chunk. Its request id, times and attempts are reported as those
        of the whole stream."""
        self.latest = first.request
        """The id of the request with which the client has asked for the latest chunk."""
        self.awaits_client = True
        """True while the stream waits for its client to ask for the next chunk. False while the
        worker is producing a chunk."""
        self.tried = first.tried
        self.keeps = 0
        """How often the client has said that it still reads what it has got."""

    @property
    def unfinished(self) -> tuple[UnfinishedAttempt, ...]:
        """Return the stream's own attempt, after those that ran beside it at its first chunk."""
        first = self.first
        return (*first.unfinished, UnfinishedAttempt(first.worker, first.attempt, first.started_at))

    def failure(
        self, why: AttemptFailure, now: float, *, is_ending: bool = False
    ) -> act.AttemptFailed:
        """Return a record that marks the worker's attempt at this streamed request as failed."""
        first = self.first
        took_s = now - first.started_at
        return act.AttemptFailed(
            first.worker, first.request, first.attempt, why, took_s, first.arrived_at, is_ending
        )

    def answer(self) -> act.Answer:
        """Return the ``Answer`` to report for a stream that has ended successfully."""
        return replace(self.first, tried=self.tried)

    def left(self, event: ev.Event | None, *, is_cancelled: bool) -> act.Answer | act.Forget:
        """Return the action to report for a stream whose client has left before the worker's last
        reply. That is an ``Answer`` if the client already had the whole response. Otherwise it is a
        ``Forget``, which reports the request as dropped."""
        if isinstance(event, ev.StreamClosed) and event.is_delivered:
            return self.answer()
        first = self.first
        return act.Forget(
            first.request, first.arrived_at, is_cancelled, False, first.route, self.unfinished
        )

    def refusal(self, reason: Reason) -> act.Refuse:
        first = self.first
        refusal = act.Refuse(first.request, reason, first.attempts, self.tried, True)
        return replace(
            refusal, arrived_at=first.arrived_at, route=first.route, unfinished=self.unfinished
        )


class StreamRequests:
    """Tracks streamed results, so that logs and metrics show each as one request, not many."""

    def __init__(self, find_worker: Callable[[WorkerId], object]) -> None:
        """Start with no open streams. ``find_worker`` returns the core's record of a worker, or
        None if the worker is lost."""
        self._find_worker = find_worker
        self.by_worker: dict[WorkerId, OpenStream] = {}
        self._by_latest: dict[RequestId, OpenStream] = {}
        self._left: dict[RequestId, RequestId] = {}
        """The latest streams that their clients have left, by the request for the running chunk."""
        self.ended: list[RequestId] = []
        """The streams whose runs the latest ``join`` has seen end."""
        self._by_key = WeakValueDictionary[tuple[ClientId, StreamId], OpenStream]()

    def id_of(self, request: RequestId) -> RequestId:
        """Return the request id to show in logs: for a stream's chunk, that of the whole stream."""
        stream = self._by_latest.get(request)
        return self._left.get(request, request) if stream is None else stream.first.request

    def count_awaiting_clients(self) -> int:
        """Return how many open streams wait for their client to ask for the next chunk."""
        return sum(stream.awaits_client for stream in self.by_worker.values())

    def join(
        self, now: float, event: ev.Event | None, actions: Sequence[act.Action]
    ) -> list[act.Action]:
        """Return the actions as logs and metrics should see them: without those for the single
        chunks of a stream, and with one action for each stream that ends."""
        joined: list[act.Action] = []
        self.ended = []
        if type(event) is ev.StreamKept and (
            kept := self._by_key.get((event.client, event.stream))
        ):
            kept.keeps += 1
        # Look for streams whose worker is gone. That includes a kill, because a worker that runs
        # several requests at once may be killed for one of them while its streams wait for clients.
        is_kill = any(type(action) is act.Kill for action in actions)
        if is_kill or isinstance(event, ev.WorkerLost | ev.WorkerConnected | ev.SlotRemoved):
            joined += self._end_lost(now, event)
        for action in actions:
            seen = self._as_seen(now, event, action)
            if seen is not None:
                joined.append(seen)
        return joined

    def _as_seen(self, now: float, event: ev.Event | None, action: act.Action) -> act.Action | None:
        """Return the action to report in place of this one, or None if nothing is reported."""
        if isinstance(action, act.Answer):
            return self._on_answer(action)
        if isinstance(action, act.Continue):
            self._on_asked(action.forward.worker, action.forward.request)
            if type(event) is ev.ChunkAsked:
                key = event.arrival.client, event.stream
                self._by_key[key] = self.by_worker[action.forward.worker]
            return None
        if isinstance(action, act.CloseStream):
            return self._on_closed(action.worker, event)
        if not isinstance(action, act.AttemptFailed | act.Refuse | act.Forget):
            return action
        stream = self._by_latest.get(action.request)
        if stream is None:
            # A client that asks for a chunk of a stream that has already ended is refused. Do not
            # report that refusal, because the end of the stream has been counted.
            is_chunk = isinstance(event, ev.ChunkAsked) and event.arrival.request == action.request
            return None if is_chunk else action
        if isinstance(action, act.AttemptFailed):
            failure = stream.failure(action.why, now, is_ending=action.is_ending)
            return replace(failure, exit=action.exit)
        self._remove(stream)
        if isinstance(action, act.Forget):
            self._left[action.request] = self.ended.pop()  # Its worker goes on with the chunk.
            if len(self._left) > LEFT_MAX:
                del self._left[next(iter(self._left))]
            return stream.left(event, is_cancelled=action.is_cancelled)
        stream.tried = (stream.tried + action.tried)[-TRIED_MAX:]
        return stream.refusal(action.reason)

    def _on_answer(self, answer: act.Answer) -> act.Answer | None:
        stream, status = self._by_latest.get(answer.request), answer.reply.status
        reply = _COMPLETE if status == END_STATUS else answer.reply
        if stream is None:
            if status != CHUNK_STATUS:
                return answer if reply is answer.reply else replace(answer, reply=reply)
            # Keep the answer without the chunk's data, which may be large.
            whole = replace(answer.reply, status=200, value=b"")
            stream = OpenStream(replace(answer, reply=whole))
            self.by_worker[answer.worker] = self._by_latest[answer.request] = stream
            return None
        stream.tried = (stream.tried + answer.tried)[-TRIED_MAX:]
        if status == CHUNK_STATUS:
            stream.awaits_client = True
            return None
        self._remove(stream)
        return stream.answer() if status == END_STATUS else replace(stream.answer(), reply=reply)

    def _on_asked(self, worker: WorkerId, request: RequestId) -> None:
        stream = self.by_worker[worker]
        del self._by_latest[stream.latest]
        self._by_latest[request] = stream
        stream.latest, stream.awaits_client = request, False

    def _on_closed(self, worker: WorkerId, event: ev.Event | None) -> act.Action | None:
        """End a stream that the worker is told to close, and return the action to report. The
        client may have left, closed the stream, or not asked for the next chunk in time. Or the
        worker's process is to stop."""
        stream = self.by_worker.get(worker)
        if stream is None:
            return None
        self._remove(stream)
        if not isinstance(event, _CLIENT_HAS_LEFT):
            return stream.refusal(Reason.STREAM_OVER)
        return stream.left(event, is_cancelled=isinstance(event, ev.StreamClosed))

    def _end_lost(self, now: float, event: ev.Event | None) -> Iterator[act.Action]:
        """Report as ended the streams whose workers were lost between two chunks. The scheduling
        core does not report them, because no request is open at that moment."""
        for worker, stream in list(self.by_worker.items()):
            is_reported = isinstance(event, ev.WorkerLost) and event.worker == worker
            if stream.awaits_client and (is_reported or self._find_worker(worker) is None):
                self._remove(stream)
                yield stream.failure(AttemptFailure.DIED, now)
                yield stream.refusal(Reason.STREAM_OVER)

    def _remove(self, stream: OpenStream) -> None:
        del self.by_worker[stream.first.worker], self._by_latest[stream.latest]
        self.ended.append(stream.first.request)
