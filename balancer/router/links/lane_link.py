"""The link to a worker with lanes.

All lanes share one DEALER socket, and each message begins with the number of its lane, so a lane
costs no file descriptor. Lane 0 is for messages about the whole process. A lane gets its next
request only after its last reply, so a late reply cannot be taken for the answer to another
request.

The link also checks that the worker's event loop is running. It sends a pulse, which the event loop
must send back. As long as the pulses come back, there are at least two a second.

A pulse is not the same as ZeroMQ's heartbeat, which libzmq's own thread answers even while the
event loop is blocked.
"""

from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace
from time import monotonic
from typing import Any

import zmq

from balancer.protocol.net.zmq_socket import Part
from balancer.protocol.vocabulary import Batching, Outcome, WorkerId, WorkerReply
from balancer.protocol.wire import lane_messages, supervisor_messages, worker_messages
from balancer.protocol.wire.lane_messages import PROCESS, lane_frame, lane_of
from balancer.protocol.wire.task import Task
from balancer.router.core import actions as act
from balancer.router.core import events as ev
from balancer.router.links import worker_heartbeat
from balancer.router.links.keyed_link import KeySettings
from balancer.router.links.link import Link
from balancer.router.links.loss_causes import LossCause
from balancer.router.links.worker_socket import Target

PULSE_INTERVAL_S = 0.5
PULSE_INTERVAL_MIN_S = 0.05
PULSES_MISSED_MAX = 4
"""After this many pulse intervals without an answer, the worker's event loop counts as blocked. The
link counts intervals, not seconds, so that a long pause of the balancer itself counts as only one
interval, and is not blamed on the worker."""
_FRAMES_MAX = 5
"""The most frames that are kept of a worker's message: the lane's number, an empty frame, a header,
a value, and one more to detect a message with too many."""
_NOT_BEGUN = WorkerReply(Outcome.EXPIRED)
"""The reply that tells the core that the handler has not begun the request."""
_NO_BYTES = worker_messages.encode_bytes([])
"""A chunk without content. A worker sends it to keep an HTTP response open while the application
writes nothing."""


class LaneLink(Link):
    """A connection that carries the requests of all lanes of one worker process.

    A ZeroMQ socket signals new input only once, and a send in one lane may consume the signal for a
    reply in another lane. So call ``read`` after each send.
    """

    def __init__(
        self, context: zmq.SyncContext, target: Target, max_body_bytes: int, key: KeySettings | None
    ) -> None:
        super().__init__(context, target, max_body_bytes)
        self._key = key
        self._is_ready = False
        self._attempts: dict[int, act.Forward] = {}
        """The latest attempt of each lane that has a request or an open stream, by lane number."""
        self._awaited: dict[int, WorkerId] = {}
        """The lanes in which the worker owes the balancer a message, by lane number. A message in
        any other lane, except lane 0, is a protocol error."""
        self._cancelled: set[int] = set()
        """The lanes whose request the worker was told to cancel, until their last reply arrives."""
        self._sized: set[int] = set()
        """The lanes whose latest HTTP response has announced its length. Unlike an open-ended
        stream, such a response has a foreseeable end (see ``_is_progress``)."""
        self._undelivered: list[int] = []
        """The lanes whose message could not be sent. The WorkerLost event lists them."""
        self._events: list[ev.Event] = []
        """The events that ``read`` has yet to yield. The link creates some of them by itself,
        without a message from the worker."""
        self._pulses_missed: int | None = None
        """For how many intervals the latest pulse has been without an answer. None if the worker
        has answered it."""
        self._blocker = 0
        """The lane whose request blocks the worker's event loop, as the worker reports it, or 0."""
        self._is_silent = False
        """True if the core was last told that the worker is silent."""
        self._is_key_removed = False
        self._closing_cause: LossCause | None = None
        """Why the worker has announced that it will stop, or None if it has not."""

    # --- to the worker ----------------------------------------------------------------------------

    def send_request(self, attempt: act.Forward, task: Task) -> bool:
        """Send a request in its lane, and always return True. If sending fails, the next ``read``
        reports that, in one WorkerLost event for all lanes of the link. If the secret that encrypts
        this link was removed from the key file (``--key``), nothing is sent, and ``read`` reports
        the request as not begun."""
        if self._key is not None and not self._key.has(self.target.secret):
            self._on_key_removed()
            self._events.append(ev.ReplyArrived(attempt.worker, _NOT_BEGUN))
        else:
            self._attempts[attempt.worker.lane] = attempt
            self._sized.discard(attempt.worker.lane)
            self._cancelled.discard(attempt.worker.lane)
            self._send_in(attempt.worker, worker_messages.encode_task(task))
        return True

    def ask_next(self, name: str, attempt: act.Forward, bundle_bytes: int) -> bool:
        self._attempts[attempt.worker.lane] = attempt
        self._send_in(attempt.worker, self._encode_next(name, attempt, bundle_bytes))
        return True

    def close_stream(self, action: act.CloseStream) -> bool:
        self._send_in(action.worker, worker_messages.encode_close(action.remaining_s))
        return True

    def cancel(self, action: act.Cancel) -> None:
        """Tell the worker to cancel the request in a lane. From now on, chunks in that lane are
        ignored, and the link waits only for the request's last reply."""
        self._cancelled.add(action.worker.lane)
        order = lane_messages.CANCEL_UNNEEDED if action.is_unneeded else lane_messages.CANCEL_LATE
        self._send_in(action.worker, order)

    def send(self, frames: Sequence[Any], requests: int = 1) -> bool:
        """Send a message in lane 0, which is for the worker process as a whole. Return False if it
        was certainly not delivered."""
        return self._offer(PROCESS, frames)

    def _send_in(self, lane: WorkerId, frames: Sequence[Any]) -> None:
        self._awaited[lane.lane] = lane
        if not self._offer(lane_frame(lane.lane), frames):
            self._undelivered.append(lane.lane)

    def _offer(self, lane: bytes, frames: Sequence[Any]) -> bool:
        if self.loss_cause is not None:
            return False
        try:
            self._messages.send((lane, b"", *frames[:-1]), frames[-1])
        # The send would block (EAGAIN), which means that there is no connection.
        except zmq.ZMQError:
            self._lose(LossCause.ALREADY_DISCONNECTED)
            return False
        return True

    # --- from the worker --------------------------------------------------------------------------

    def read_reply(self) -> ev.Event | None:
        """Return None. This link may have replies in several lanes at once, so they are all left to
        ``read``."""
        return None

    def _replies(self) -> Iterator[ev.Event]:
        while True:
            while self._events:
                yield self._events.pop(0)
                if self._socket.closed:
                    return
            message = self._messages.receive(_FRAMES_MAX)
            if message is None:
                break
            event = self._event_of(message)
            if event is not None:
                self._events.append(event)
        if self._is_key_removed and not self._attempts:
            self._lose(LossCause.KEY_REMOVED)

    def _event_of(self, message: list[Part]) -> ev.Event | None:
        number = lane_of(message[0]) if len(message) > 2 else -1
        frames = message[2:]
        if number == 0 and frames[0] == supervisor_messages.HEADER:
            self._take_answer(frames)
            return None
        if number == 0:
            return self._on_notice(frames) if self._is_ready else self._on_pong(frames)
        lane = self._awaited.get(number)
        if lane is None:
            self._lose(LossCause.UNASKED_REPLY)
            return None
        if len(frames) == 2 and frames[0] in (worker_messages.CHUNK_HEADER, _QUESTION):
            return self._on_chunk_or_question(lane, frames)
        del self._awaited[number]
        self._attempts.pop(number, None)
        self._cancelled.discard(number)
        if self._key is not None and frames == worker_messages.KEY_REMOVED_REPLY:
            self._on_key_removed()
            return ev.ReplyArrived(lane, _NOT_BEGUN)
        return self._reply_event(lane, frames)

    def _on_chunk_or_question(self, lane: WorkerId, frames: list[Part]) -> ev.Event | None:
        """Handle a message that does not end the lane's request: a chunk of a stream, or the
        worker's question whether the client still waits. The question is answered here."""
        if lane.lane in self._cancelled:
            # The worker sent this before it got the order to cancel. Ignore it, because the
            # request's last reply will follow.
            return None
        attempt = self._attempts.get(lane.lane)
        if frames[0] != _QUESTION or attempt is None:
            del self._awaited[lane.lane]
            event = self._reply_event(lane, frames)
            if isinstance(event, ev.ChunkArrived) and self._is_progress(event):
                return ev.ChunkArrived(lane, event.reply, is_progress=True)
            return event
        is_open = self.is_open(attempt.request)
        close = worker_messages.encode_close(attempt.remaining_s)
        self._offer(lane_frame(lane.lane), worker_messages.WAIT_MESSAGE if is_open else close)
        return None

    def _is_progress(self, chunk: ev.ChunkArrived) -> bool:
        """Return True if this chunk brings an HTTP response of known length closer to its end.

        When a worker is being stopped, such a response gets more time to finish as long as it makes
        progress. If the link's secret was removed from the key file, nothing counts as progress.
        Otherwise a worker that is no longer trusted could keep its link open by sending chunks.
        """
        is_sized = chunk.worker.lane in self._sized
        return is_sized and not self._is_key_removed and chunk.reply.value != _NO_BYTES

    def _on_pong(self, frames: list[Part]) -> ev.Event | None:
        lanes = lane_messages.lanes_in_pong(frames)
        # This link was opened because an earlier test connection to the address found a worker with
        # lanes. The worker that has answered the ping has none, so another worker has taken the
        # address in the meantime.
        if lanes == 1:
            self._lose(LossCause.HANDSHAKE_FAILED)
            return None
        if (ready := self._read_pong(frames)) is None:
            return None
        self._is_ready = True
        self._pong_reader = None
        return replace(ready, lanes=lanes, batching=Batching.NONE)

    def _on_notice(self, frames: list[Part]) -> ev.Event | None:
        # The answer to ``ask_idle`` has one frame, whereas the worker's notices have two.
        if self._pong_reader is not None and len(frames) == 1:
            read, self._pong_reader = self._pong_reader, None
            return read(frames)
        notice = lane_messages.decode_notice(frames)
        if notice.op == "blocked":
            self._blocker = notice.lane
        elif notice.op == "sized" and notice.lane in self._attempts:
            self._sized.add(notice.lane)
        elif notice.op == "pulse":
            self.on_earlier_runs({*map(lane_of, lane_messages.lanes_in_pulse(frames[-1]))})
            was_blocked = (self._pulses_missed or 0) >= PULSES_MISSED_MAX
            self._pulses_missed = None
            self._blocker = 0
            return ev.WorkerUnblocked(self.worker) if was_blocked else None
        elif notice.op in ("closing", "spoilt"):
            has_asked_for_replacement = notice.op == "spoilt"
            self._closing_cause = (
                LossCause.ASKED_FOR_REPLACEMENT if has_asked_for_replacement else LossCause.STOPPED
            )
            return ev.WorkerClosing(self.worker)
        return None

    def _on_key_removed(self) -> None:
        """Handle the removal of the link's secret from the key file: tell the core to give the
        worker no new requests. The link ends when the worker has finished those that it has."""
        if not self._is_key_removed:
            self._is_key_removed = True
            self._events.append(ev.WorkerClosing(self.worker))

    def _loss_event(self, cause: LossCause) -> ev.WorkerLost:
        if self._closing_cause and not (self._closing_cause is LossCause.STOPPED and self._awaited):
            cause = self._closing_cause
        lost = super()._loss_event(cause)
        return replace(lost, undelivered=False, undelivered_lanes=tuple(self._undelivered))

    @property
    def _is_busy(self) -> bool:
        return bool(self._awaited)

    # --- the worker's event loop ------------------------------------------------------------------

    def watch_loop(
        self,
        after: Callable[[float, Callable[[], None]], None],
        on_change: Callable[[Link], None],
        try_timeout_s: Callable[[], float],
    ) -> None:
        """Check that the worker's event loop runs, and schedule the next check with ``after``.

        If the last pulse was answered, send a new one. Otherwise count one more interval without an
        answer, and report the worker as blocked at PULSES_MISSED_MAX. ``on_change`` is called after
        each check, and must see to it that ``read`` is called.
        """
        if self._socket.closed or self.loss_cause is not None:
            return
        interval_s = _pulse_interval_s(try_timeout_s())
        self._report_silence()
        if self._pulses_missed is not None:
            if self.has_missed_heartbeat and self._pulses_missed < PULSES_MISSED_MAX:
                # A worker with a blocked loop still answers heartbeats. This one does not, so the
                # missing pulse says nothing about its loop.
                self._pulses_missed = 0
            else:
                self._pulses_missed += 1
            if self._pulses_missed == PULSES_MISSED_MAX:
                blocked_s = PULSES_MISSED_MAX * interval_s
                self._events.append(ev.WorkerBlocked(self.worker, self._blocker, blocked_s))
        elif self._is_ready:
            self._pulses_missed = 0
            self.send(lane_messages.encode_pulse(self._ended_lanes()))
        on_change(self)
        after(interval_s, lambda: self.watch_loop(after, on_change, try_timeout_s))

    def _report_silence(self) -> None:
        """Tell the core when the worker has been silent for SILENCE_MAX_S, and when it answers
        again. An idle worker counts as lost after that time. A busy worker may stay silent for
        longer, but gets no new requests meanwhile."""
        is_silent = self._silent_s >= worker_heartbeat.SILENCE_MAX_S
        if is_silent != self._is_silent:
            self._is_silent = is_silent
            self._events.append(ev.SilenceChanged(self.worker, is_silent))

    def _ended_lanes(self) -> list[int]:
        """Return the lanes whose requests should end because their clients have left. If the worker
        is being stopped and the grace period for its streams is over, return all lanes in use."""
        if self.ends_streams(self.worker, monotonic()):
            return [*self._attempts]
        return [lane for lane, one in self._attempts.items() if not self.is_open(one.request)]


def _pulse_interval_s(try_timeout_s: float) -> float:
    """Return the time between two pulses, short enough that a blocked event loop is noticed after
    about half of ``try_timeout``. Otherwise the requests that only wait for the blocked loop would
    time out first, and would be blamed for the delay. The result is at least
    PULSE_INTERVAL_MIN_S."""
    return max(PULSE_INTERVAL_MIN_S, min(PULSE_INTERVAL_S, try_timeout_s / 2 / PULSES_MISSED_MAX))


_QUESTION = worker_messages.WAIT_MESSAGE[0]
