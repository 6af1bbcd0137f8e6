"""The balancer's connection to a worker with lanes: one DEALER socket for all of them.

A lane costs no descriptor. Each still has one request at a time, so a late reply cannot reach
another request. The link also asks twice a second whether the worker's event loop runs.
"""

from collections.abc import Callable, Iterator, Sequence
from time import monotonic
from typing import Any

import zmq

from balancer.core.events import (
    Cancel,
    ChunkArrived,
    CloseStream,
    Event,
    Forward,
    Outcome,
    ReplyArrived,
    WorkerBlocked,
    WorkerClosing,
    WorkerId,
    WorkerLost,
    WorkerReady,
    WorkerReply,
    WorkerUnblocked,
)
from balancer.net.zmq_socket import Part
from balancer.server.links.keyed_link import KeySettings
from balancer.server.links.link import Link
from balancer.server.links.loss_causes import LossCause
from balancer.server.links.worker_socket import Target
from balancer.wire import lane_messages, supervisor_messages, worker_messages
from balancer.wire.encoding import Blob
from balancer.wire.lane_messages import PROCESS, lane_frame, lane_of
from balancer.wire.supervisor_messages import Answer, Order
from balancer.wire.trace_context import Trace
from balancer.wire.worker_reply import decode_pong

PULSE_INTERVAL_S = 0.5
PULSE_INTERVAL_MIN_S = 0.05
PULSES_MISSED_MAX = 4
"""After so many intervals without an answer, the loop counts as blocked. Intervals are counted, not
seconds, so that a pause of the balancer counts as one."""
_FRAMES_MAX = 5
"""A lane, an empty frame, a header, a value, and one more to detect a message with too many."""
_NOT_BEGUN = WorkerReply(Outcome.EXPIRED)
_NO_BYTES = worker_messages.encode_bytes([])
"""The chunk that keeps a silent response open."""


class LaneLink(Link):
    """A connection that carries the requests of all lanes of one worker process.

    Any send may consume the wake-up for a reply of another lane. So call ``read`` after each.
    """

    def __init__(
        self, context: zmq.SyncContext, target: Target, max_body_bytes: int, key: KeySettings | None
    ) -> None:
        super().__init__(context, target, max_body_bytes)
        self._key = key
        self._is_ready = False
        self._wants_ended = False
        self._attempts: dict[int, Forward] = {}
        """The latest request of each taken lane."""
        self._awaited: dict[int, WorkerId] = {}
        """The lanes in which it is the worker's turn."""
        self._cancelled: set[int] = set()
        self._sized: set[int] = set()
        """The lanes whose latest response has a known length."""
        self._undelivered: list[int] = []
        self._events: list[Event] = []
        """Events that no message has caused."""
        self._pulses_missed: int | None = None
        """None while no pulse waits for its answer."""
        self._blocker = 0
        self._is_key_removed = False
        self._closing_cause: LossCause | None = None

    # --- to the worker ----------------------------------------------------------------------------

    def send_request(
        self,
        name: str,
        attempt: Forward,
        payload: Blob,
        route: str | None = None,
        trace: Trace | None = None,
    ) -> bool:
        """Send a request. A failure is reported by ``read``, with the other lanes of the link."""
        if self._key is not None and not self._key.has(self.target.secret):
            self._on_key_removed()
            self._events.append(ReplyArrived(attempt.worker, _NOT_BEGUN))
        else:
            self._attempts[attempt.worker.lane] = attempt
            self._sized.discard(attempt.worker.lane)
            frames = self._encode_request(name, attempt, payload, route, trace)
            self._send_in(attempt.worker, frames)
        return True

    def ask_next(self, name: str, attempt: Forward) -> bool:
        self._attempts[attempt.worker.lane] = attempt
        self._send_in(attempt.worker, self._encode_next(name, attempt))
        return True

    def close_stream(self, action: CloseStream) -> bool:
        self._send_in(action.worker, worker_messages.encode_close(action.remaining_s))
        return True

    def cancel(self, action: Cancel) -> None:
        """Tell the worker to cancel a request. From now on only its last reply counts."""
        self._cancelled.add(action.worker.lane)
        order = lane_messages.CANCEL_UNNEEDED if action.is_unneeded else lane_messages.CANCEL_LATE
        self._send_in(action.worker, order)

    def send(self, frames: Sequence[Any], requests: int = 1) -> bool:
        """Send a message that concerns the whole process."""
        return self._offer(PROCESS, frames)

    def send_order(self, order: Order) -> None:
        self.send(supervisor_messages.encode(order))

    def _send_in(self, lane: WorkerId, frames: Sequence[Any]) -> None:
        self._awaited[lane.lane] = lane
        if not self._offer(lane_frame(lane.lane), frames):
            self._undelivered.append(lane.lane)

    def _offer(self, lane: bytes, frames: Sequence[Any]) -> bool:
        if self.loss_cause is not None:
            return False
        try:
            self._messages.send((lane, b"", *frames[:-1]), frames[-1])
        except zmq.ZMQError:  # EAGAIN: no connection
            self._lose(LossCause.ALREADY_DISCONNECTED)
            return False
        return True

    # --- from the worker --------------------------------------------------------------------------

    def read_reply(self) -> Event | None:
        """Return None, because ``read`` returns all replies that have arrived."""
        return None

    def _replies(self) -> Iterator[Event]:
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

    def _event_of(self, message: list[Part]) -> Event | None:
        number = lane_of(message[0]) if len(message) > 2 else -1
        frames = message[2:]
        if number == 0 and frames[0] == supervisor_messages.HEADER:
            self.answer = supervisor_messages.decode(Answer, frames)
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
            return ReplyArrived(lane, _NOT_BEGUN)
        return self._reply_event(lane, frames)

    def _on_chunk_or_question(self, lane: WorkerId, frames: list[Part]) -> Event | None:
        if lane.lane in self._cancelled:
            return None  # it has crossed the order, and the last reply follows
        attempt = self._attempts.get(lane.lane)
        if frames[0] != _QUESTION or attempt is None:
            del self._awaited[lane.lane]
            event = self._reply_event(lane, frames)
            if isinstance(event, ChunkArrived) and self._is_progress(event):
                return ChunkArrived(lane, event.reply, is_progress=True)
            return event
        is_open = self.is_open(attempt.request)
        no = worker_messages.encode_close(attempt.remaining_s)
        self._offer(lane_frame(lane.lane), worker_messages.WAIT_MESSAGE if is_open else no)
        return None

    def _is_progress(self, chunk: ChunkArrived) -> bool:
        """A worker whose key was removed must not be able to keep its link."""
        is_sized = chunk.worker.lane in self._sized
        return is_sized and not self._is_key_removed and chunk.reply.value != _NO_BYTES

    def _on_pong(self, frames: list[Part]) -> Event | None:
        lanes = lane_messages.lanes_in_pong(frames)
        if lanes == 1:  # another worker has taken the address since its handshake was examined
            self._lose(LossCause.HANDSHAKE_FAILED)
            return None
        self._is_ready = True
        self._wants_ended = lane_messages.wants_ended(frames)
        ready = decode_pong(self.worker, frames)
        return WorkerReady(self.worker, task_timeouts_s=ready.task_timeouts_s, lanes=lanes)

    def _on_notice(self, frames: list[Part]) -> Event | None:
        if self._is_asking_idle and len(frames) == 1:  # a notice has two frames
            return self._on_idle_answer(frames)
        notice = lane_messages.decode_notice(frames)
        if notice.op == "blocked":
            self._blocker = notice.lane
        elif notice.op == "sized" and notice.lane in self._attempts:
            self._sized.add(notice.lane)
        elif notice.op == "pulse":
            was_blocked = (self._pulses_missed or 0) >= PULSES_MISSED_MAX
            self._pulses_missed = None
            self._blocker = 0
            return WorkerUnblocked(self.worker) if was_blocked else None
        elif notice.op in ("closing", "spoilt"):
            has_asked_for_replacement = notice.op == "spoilt"
            self._closing_cause = (
                LossCause.ASKED_FOR_REPLACEMENT if has_asked_for_replacement else LossCause.STOPPED
            )
            return WorkerClosing(self.worker)
        return None

    def _on_key_removed(self) -> None:
        """Take no new request, and end the link after those that the worker has."""
        if not self._is_key_removed:
            self._is_key_removed = True
            self._events.append(WorkerClosing(self.worker))

    def _loss_event(self, cause: LossCause) -> WorkerLost:
        if self._closing_cause and not (self._closing_cause is LossCause.STOPPED and self._awaited):
            cause = self._closing_cause
        lost = super()._loss_event(cause)
        lanes = tuple(self._undelivered)
        return WorkerLost(
            self.worker, lost.cause, False, lost.is_silent, lanes, lost.is_over_memory
        )

    # --- the worker's event loop ------------------------------------------------------------------

    def watch_loop(
        self,
        after: Callable[[float, Callable[[], None]], None],
        on_change: Callable[[Link], None],
        try_timeout_s: Callable[[], float],
    ) -> None:
        """Send a pulse, or count that the last one has no answer yet; and again after a pause.
        ``on_change`` is called when ``read`` must follow."""
        if self._socket.closed or self.loss_cause is not None:
            return
        interval_s = _pulse_interval_s(try_timeout_s())
        if self._pulses_missed is not None:
            self._pulses_missed += 1
            if self._pulses_missed == PULSES_MISSED_MAX:
                blocked_s = PULSES_MISSED_MAX * interval_s
                self._events.append(WorkerBlocked(self.worker, self._blocker, blocked_s))
        elif self._is_ready:
            self._pulses_missed = 0
            self.send(lane_messages.encode_pulse(self._ended_lanes() if self._wants_ended else []))
        on_change(self)
        after(interval_s, lambda: self.watch_loop(after, on_change, try_timeout_s))

    def _ended_lanes(self) -> list[int]:
        """Return the lanes whose clients have left, or all if their streams are to end."""
        if self.ends_streams(self.worker, monotonic()):
            return [*self._attempts]
        return [lane for lane, one in self._attempts.items() if not self.is_open(one.request)]


def _pulse_interval_s(try_timeout_s: float) -> float:
    """Notice a block after half of ``try_timeout`` at the latest. Otherwise the requests that wait
    for the loop would time out first, and be blamed for it."""
    return max(PULSE_INTERVAL_MIN_S, min(PULSE_INTERVAL_S, try_timeout_s / 2 / PULSES_MISSED_MAX))


_QUESTION = worker_messages.WAIT_MESSAGE[0]
