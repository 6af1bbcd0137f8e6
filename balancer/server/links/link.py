"""The balancer's connection to one worker: send requests, read replies, detect its death.

``unix_stream_link`` adds a Unix stream for our own workers, which carries all but large tasks.
``lane_link`` is for workers that take several requests at once.
"""

from collections.abc import Callable, Iterator, Sequence
from operator import attrgetter
from typing import Any

import zmq

from balancer.control.balancer_protocol import NO_SUPERVISOR
from balancer.core.events import (
    CHUNK_STATUS,
    END_STATUS,
    BatchReplied,
    ChunkArrived,
    CloseStream,
    Event,
    Forward,
    ReplyArrived,
    RequestId,
    WorkerConnected,
    WorkerId,
    WorkerLost,
    WorkerReady,
)
from balancer.net.tcp_liveness import CHECK_INTERVAL_S, LivenessCheck
from balancer.net.zmq_socket import Part, ZmqSocket, has_message
from balancer.server.links import worker_heartbeat, worker_socket
from balancer.server.links.loss_causes import LossCause
from balancer.server.links.worker_socket import Target
from balancer.wire import worker_messages
from balancer.wire.binary_task import KEEPS_EMPTY, pack_tasks
from balancer.wire.encoding import Blob
from balancer.wire.supervisor_messages import Answer, Order
from balancer.wire.trace_context import Trace
from balancer.wire.worker_reply import (
    decode_batch_reply,
    decode_idle_answer,
    decode_pong,
    decode_took_s,
    decode_worker_reply,
    is_marked_as_last,
)

_NUMBERS = attrgetter("attempt", "remaining_s", "expires_at")
_DECLINED = attrgetter("declined")

_EXTRA_FRAMES = 2
"""A header, and one frame more to detect a message with too many."""
_MEMORY_NOTICE = (zmq.EVENT_HANDSHAKE_FAILED_PROTOCOL, zmq.PROTOCOL_ERROR_ZMTP_UNEXPECTED_COMMAND)
"""What libzmq reports when it gets a supervisor's ``kill_order.MEMORY_NOTICE``."""
_STOP_NOTICE = (_MEMORY_NOTICE[0], zmq.PROTOCOL_ERROR_ZMTP_MALFORMED_COMMAND_MESSAGE)
_OLD_SUPERVISOR = "its supervisor is of an earlier version, or of another program"


class Link:
    """The balancer's connection to one worker process. Once lost, it is closed and not reused."""

    def __init__(self, context: zmq.SyncContext, target: Target, max_body_bytes: int) -> None:
        """Start to connect to the worker. Raise ZMQError if no descriptors are left."""
        self.target = target
        self.worker = target.worker
        self.pool: str | None = None
        """The name of the worker's pool, once the core has accepted the worker."""
        self.keeps_empty = False
        """True if None and empty texts are results in the worker's pool."""
        self.attempt: Forward | None = None
        """The latest single request that the worker got."""
        self.is_open: Callable[[RequestId], bool] = lambda request: True
        """Tells whether the client of a request still waits."""
        self.ends_streams: Callable[[WorkerId, float], bool] = lambda worker, now: False
        self.trace_for_ping: Callable[[], Trace | None] = lambda: None
        self._has_asked = False
        """The worker has asked about its request, so it has read it."""
        self._is_ours = target.is_ours
        self._max_body_bytes = max_body_bytes
        self.is_accepted = False
        """True once the handshake has succeeded."""
        self._is_new = False
        """The handshake has succeeded, but WorkerConnected was not emitted yet."""
        self._is_pinging = False
        """The worker has a ping of either kind to answer."""
        self._is_asking_idle = False
        self._expected_replies = 0
        """Number of requests that the worker has not answered yet. It is above 1 only for a
        batch."""
        self.loss_cause: LossCause | None = None
        """Why the link is lost, or None."""
        self.is_over_memory = False
        """True if the worker is killed because it has passed its memory limit."""
        self._is_supervised = bool(target.kill_token)
        why = NO_SUPERVISOR if target.secret is None else _OLD_SUPERVISOR
        self.why_no_orders = "" if target.capabilities.takes_orders else why
        self.answer: Answer | None = None
        """The worker's answer to the latest order."""
        self.is_used = True
        """False if the worker has certainly got no request since that order."""
        self.restarts_at_release = False
        self._was_undelivered = False
        """The last task was certainly not delivered."""
        self._exit_cause: str | None = None
        """How the worker's process ended, once the launcher has reported it."""
        self.counts_bytes = worker_heartbeat.counts_bytes(target.address, target.capabilities)
        """True if ``watch_silence`` detects a lost host."""
        self._liveness: LivenessCheck | None = None
        self._socket, self._monitor = worker_socket.connect(context, target, max_body_bytes)
        self._messages = ZmqSocket(self._socket)

    def filenos(self) -> list[int]:
        """Return the file descriptors to poll for this worker: first the one that signals connects
        and disconnects, then those that replies arrive on."""
        return [self._monitor.fileno(), int(self._socket.fileno())]

    def send_request(
        self,
        name: str,
        attempt: Forward,
        payload: Blob,
        route: str | None = None,
        trace: Trace | None = None,
    ) -> bool:
        """Send one request to the worker, under the id ``name``. Return False if it was certainly
        not delivered."""
        return self.send(self._encode_request(name, attempt, payload, route, trace))

    def _encode_request(
        self, name: str, attempt: Forward, payload: Blob, route: str | None, trace: Trace | None
    ) -> list[Any]:
        return worker_messages.encode_task(
            name,
            attempt.attempt,
            attempt.remaining_s,
            attempt.expires_at if self._is_ours else None,
            payload,
            attempt.wants_time,
            route,
            attempt.declined,
            self.keeps_empty,
            trace,
            self._is_supervised and attempt.is_until_deadline,
        )

    def send_batch(
        self,
        names: Sequence[str],
        attempts: Sequence[Forward],
        payloads: Sequence[Blob],
        routes: Sequence[str | None] = (),
        traces: Sequence[Trace | None] = (),
    ) -> bool:
        """Send several requests in one message. ``routes`` and ``traces`` are empty if none has
        one. Return False if the message was certainly not delivered."""
        has_declined = any(map(_DECLINED, attempts))
        if self._is_ours and not (routes or has_declined or traces):
            # The usual case, without Python code for each request.
            flags = KEEPS_EMPTY if self.keeps_empty else 0
            frames = [pack_tasks(names, map(_NUMBERS, attempts), flags), *payloads]
        else:
            headers = [
                (name, one.attempt, one.remaining_s, one.expires_at if self._is_ours else None)
                for name, one in zip(names, attempts, strict=True)
            ]
            declined = [*map(_DECLINED, attempts)] if has_declined else []
            is_deadline = self._is_supervised and all(one.is_until_deadline for one in attempts)
            frames = worker_messages.encode_batch(
                headers, payloads, routes, declined, self.keeps_empty, traces, is_deadline
            )
        return self.send(frames, len(payloads))

    def ask_next(self, name: str, attempt: Forward) -> bool:
        """Ask for the next chunk of the worker's stream. Return False if that was certainly not
        delivered."""
        return self.send(self._encode_next(name, attempt))

    def _encode_next(self, name: str, attempt: Forward) -> list[bytes]:
        expires_at = attempt.expires_at if self._is_ours else None
        return worker_messages.encode_next(name, attempt.remaining_s, expires_at)

    def close_stream(self, action: CloseStream) -> bool:
        """Tell the worker to end its stream. Return False if that was certainly not delivered."""
        return self.send(worker_messages.encode_close(action.remaining_s))

    def ask_idle(self) -> bool:
        """Ask the worker for its background work, without a time limit. Return False if that was
        certainly not delivered."""
        if not self.send(worker_messages.IDLE_QUESTION):
            return False
        self._is_pinging = True
        self._is_asking_idle = True
        return True

    def send_order(self, order: Order) -> None:
        """Send an order for the worker's supervisor, unless ``why_no_orders``."""
        raise NotImplementedError

    def _on_idle_answer(self, frames: Sequence[Part]) -> Event:
        self._is_pinging = False
        self._is_asking_idle = False
        return decode_idle_answer(self.worker, frames)

    def send(self, frames: Sequence[Any], requests: int = 1) -> bool:
        """Send the worker a message that holds this number of requests. Return False if it was
        certainly not delivered. True does not prove that the worker lives; ``read`` reports a
        death.

        Sending does not lose the wake-up for the reply: libzmq checks for input when a send begins,
        and the reply cannot arrive before the last frame was sent.
        """
        if not self._may_send():
            return False
        try:
            self._messages.send(frames[:-1], frames[-1])
        except zmq.ZMQError:
            return self._on_sent(False, requests)  # EAGAIN: no connection
        return self._on_sent(True, requests)

    def _may_send(self) -> bool:
        """Return True if the worker is connected and has answered everything."""
        if self._expected_replies:
            return False
        self._was_undelivered = self.loss_cause is not None
        return not self._was_undelivered

    def _on_sent(self, is_sent: bool, requests: int) -> bool:
        self._expected_replies = requests if is_sent else 0
        self._was_undelivered = not is_sent
        return is_sent

    def read_reply(self) -> Event | None:
        """Return the worker's reply if it has arrived. Otherwise return None; then call ``read``
        for other events. A request has only one reply, so do not call this again after one."""
        if not self._expected_replies:
            has_message(self._socket)  # else its descriptor stays readable after the handshake
            return None
        frames = self._messages.receive(self._expected_replies + _EXTRA_FRAMES)
        return self._to_event(frames) if frames is not None else None

    def _to_event(self, frames: Sequence[Part]) -> Event | None:
        """Decode a worker's reply into an event. Return None if the reply makes the worker
        unusable: an invalid answer to the first ping, or a batch that is left unanswered."""
        expected = self._expected_replies
        self._expected_replies = 0
        self._has_asked = len(frames) == 2 and frames[0] == worker_messages.WAIT_MESSAGE[0]
        if self._has_asked and expected == 1 and self.attempt is not None:
            self._answer_question(self.attempt)
            return None
        if is_marked_as_last(frames):
            # Not ``_lose``, because its disconnect may have been seen first.
            self.loss_cause = LossCause.ASKED_FOR_REPLACEMENT
            if expected > 1 and len(frames) == 2:
                return None
        if self._is_pinging:
            if self._is_asking_idle:
                return self._on_idle_answer(frames)
            self._is_pinging = False
            if len(frames[-1]):
                return decode_pong(self.worker, frames)
            self._lose(LossCause.EMPTY_PONG)
            return None
        if expected > 1:
            replies, took_s = decode_batch_reply(
                frames, expected, self._max_body_bytes, self._is_ours
            )
            return BatchReplied(self.worker, replies, took_s)
        return self._reply_event(self.worker, frames)

    def _reply_event(self, worker: WorkerId, frames: Sequence[Part]) -> Event:
        """Decode the reply to one request, which this worker or lane had."""
        reply = decode_worker_reply(frames, self._max_body_bytes, self._is_ours)
        if len(frames) == 1:
            return ReplyArrived(worker, reply)
        took_s = decode_took_s(frames)
        if took_s is None and reply.status in (CHUNK_STATUS, END_STATUS):
            return ChunkArrived(worker, reply)
        return ReplyArrived(worker, reply, took_s)

    def _answer_question(self, attempt: Forward) -> None:
        """Tell the worker whether its client still waits. Its attempt goes on either way."""
        if self.is_open(attempt.request):
            self.send(worker_messages.WAIT_MESSAGE)
        else:
            self.send(worker_messages.encode_close(attempt.remaining_s))

    def _lose(self, cause: LossCause) -> None:
        self.loss_cause = self.loss_cause or cause

    def read(self) -> Iterator[Event]:
        """Return the worker's replies and connection changes since the last call. Replies are read
        before and after the changes, because a worker's last reply arrives just before its
        disconnect."""
        yield from self._replies()
        self.watch()
        if self._exit_cause is not None:
            self._lose(LossCause.EXITED)
        if self._is_new:
            self._is_new = False
            target = self.target
            host = target.address.rpartition(":")[0] if target.address.startswith("tcp://") else ""
            yield WorkerConnected(
                self.worker,
                target.beside_older,
                host,
                has_supervisor=target.secret is not None,
                takes_kill_orders=bool(target.kill_token),
            )
            if not target.must_ping:
                yield WorkerReady(self.worker)
            else:
                self._is_pinging = self.send(worker_messages.encode_ping(self.trace_for_ping()))
                if not self._is_pinging:
                    self._lose(LossCause.CLOSED)
        if self.loss_cause is not None:
            yield from self._replies()
            yield self._loss_event(self.loss_cause)

    def _loss_event(self, cause: LossCause) -> WorkerLost:
        exit_cause = self._exit_cause if cause is LossCause.EXITED else None
        return WorkerLost(
            self.worker,
            LossCause.OVER_MEMORY if self.is_over_memory else exit_cause or cause,
            undelivered=self._was_undelivered and not self._has_asked,
            is_silent=cause is LossCause.SILENT,
            is_over_memory=self.is_over_memory,
        )

    def watch(self) -> None:
        """Process the socket's connect and disconnect events, so that ``send`` knows if the worker
        has died. ``read`` reports them."""
        for event, value in self._monitor.read():
            if event == zmq.EVENT_CONNECTED and self.counts_bytes:
                self._liveness = LivenessCheck(value, worker_heartbeat.SILENCE_MAX_S)
            else:
                if (event, value) == _MEMORY_NOTICE and self.is_accepted and self.target.secret:
                    self.is_over_memory = True
                if (event, value) == _STOP_NOTICE and self.is_accepted and self.target.secret:
                    self._lose(LossCause.STOPPED)
                self._on_monitor_event(event)

    def watch_silence(
        self, after: Callable[[float, Callable[[], None]], None], on_lost: Callable[["Link"], None]
    ) -> None:
        """Check periodically that the worker still sends bytes, and call ``on_lost`` if it does
        not. ``after`` schedules a delayed call."""
        if self._socket.closed or self.loss_cause is not None:
            return
        if self._liveness is not None and self._liveness.check():
            is_in_handshake = self.target.secret is not None and not self.is_accepted
            self._lose(LossCause.NO_HANDSHAKE if is_in_handshake else LossCause.SILENT)
            on_lost(self)
        else:
            after(CHECK_INTERVAL_S, lambda: self.watch_silence(after, on_lost))

    def _on_monitor_event(self, event: int) -> None:
        self.is_accepted = self.is_accepted or event == zmq.EVENT_HANDSHAKE_SUCCEEDED
        is_refused = self.target.secret is not None and not self.is_accepted
        if is_refused and event != zmq.EVENT_CONNECT_RETRIED:
            is_key = event == zmq.EVENT_HANDSHAKE_FAILED_AUTH
            self._lose(LossCause.WRONG_KEY if is_key else LossCause.NO_HANDSHAKE)
        elif event in worker_socket.LOSS_CAUSES:
            self._lose(worker_socket.LOSS_CAUSES[event])
        else:
            self._is_new = True

    def record_exit(self, cause: str) -> None:
        """Record that the worker's process has ended. No further reply will come, and the next
        ``read`` reports the loss."""
        self._exit_cause = cause

    def close(self) -> None:
        self._monitor.close()
        self._socket.close(0)

    def _replies(self) -> Iterator[Event]:
        # POLLIN may be set without a message (zeromq/libzmq issue 4527), so try to receive one.
        while (event := self.read_reply()) is not None:
            yield event
