"""Send requests to one worker, and turn its replies into events.

A link has a ZeroMQ REQ socket, which ``connection.py`` watches, and carries one request, or one
batch of requests, at a time. A link goes through these steps:

1. The socket connects. ``read`` yields WorkerConnected, and usually sends the worker a ping.
2. The worker answers the ping. That is the event WorkerReady.
3. ``send_request`` and ``read_reply`` alternate, for as long as the worker lives.
4. The connection breaks. ``read`` yields WorkerLost, and the link is closed.

Every worker process gets a new link, so a late reply can never be taken for the answer to a request
that was sent to the process's successor.

Three subclasses add to this. ``marked_link.py`` tells whether a local worker that has died had
begun its request. ``lane_link.py`` is for workers with lanes. ``keyed_link.py`` is for encrypted
connections to remote workers.
"""

from collections.abc import Callable, Container, Iterator, Sequence
from functools import partial
from typing import Any

import zmq

from balancer.protocol.control.balancer_protocol import NO_SUPERVISOR
from balancer.protocol.net.zmq_socket import Part, ZmqSocket, has_message
from balancer.protocol.vocabulary import (
    CHUNK_STATUS,
    END_STATUS,
    Exit,
    RequestId,
    WorkerId,
    WorkerReply,
)
from balancer.protocol.wire import supervisor_messages, worker_messages
from balancer.protocol.wire.supervisor_messages import Answer, Order
from balancer.protocol.wire.task import BEGIN, Task
from balancer.protocol.wire.trace_context import Trace
from balancer.protocol.wire.worker_reply import (
    decode_batch_reply,
    decode_took_s,
    decode_worker_reply,
    is_empty_result,
    is_marked_as_last,
)
from balancer.router.clients.open_requests import ClientRequest, route_for_worker
from balancer.router.core import actions as act
from balancer.router.core import events as ev
from balancer.router.links.connection import Connection
from balancer.router.links.loss_causes import LossCause
from balancer.router.links.pongs import (
    decode_idle_answer,
    decode_pong,
    descriptions_in,
    offers_descriptions,
)
from balancer.router.links.request_fitting import Fitting, with_refusals
from balancer.router.links.run_record import RunRecord
from balancer.router.links.worker_socket import Target

_new_tuple = tuple.__new__
"""Makes a named tuple in a third of the time that its constructor takes."""

_EXTRA_FRAMES = 2
"""How many frames of a worker's message are kept beyond one for each request: a header, and one
more to detect a message with too many."""
_OTHER_PROGRAM = "it was not started by 'failover-cluster worker'"


class Link(Connection):
    """The balancer's connection to one worker process. Once lost, it is closed and not reused."""

    def __init__(self, context: zmq.SyncContext, target: Target, max_body_bytes: int) -> None:
        """Start to connect to the worker. Raise ZMQError if no file descriptors are left."""
        super().__init__(context, target, max_body_bytes)
        self.pool: str | None = None
        """The name of the worker's pool, once the core has accepted the worker."""
        self.keeps_empty = False
        """True if the worker's pool treats a result of None or "" as an answer (``--on-empty
        answer``). Otherwise such a result means that the worker declines the request, which then
        goes to another worker, unless the handler never returns a value."""
        self.sends_header = True
        """False if the worker gets only the payload of a request. See ``set_header``."""
        self._is_by_name = False
        """True if the latest request that was sent without its header is a call by name."""
        self._reads_one_frame = False
        """True once the worker has replied to a request that was sent without its header."""
        self.fitting = Fitting(max_body_bytes, is_encrypted=target.secret is not None)
        """Converts requests to a payload format and size that this worker can receive. The worker
        states what it supports in its reply to the first ping."""
        self.wants_descriptions = False
        """True if the worker has yet to be asked to describe its handler for the HTTP gateway."""
        self.descriptions = ""
        """The worker's description of its handler, for the HTTP gateway. Empty if it has sent
        none."""
        self.refusals: Sequence[WorkerReply | None] = ()
        """Set while the worker runs a batch from which requests were left out, because the worker
        could not have read them. It has one entry for each request of the original batch: the error
        reply for a request that was left out, or None for a request that was sent."""
        self.attempt: act.Forward | None = None
        """The latest request that was sent to the worker alone, not in a batch. It is kept because
        the worker may ask whether the client of that request still waits."""
        self.is_open: Callable[[RequestId], bool] = lambda request: True
        """Returns True if the client of a request still waits for its answer."""
        self.ends_streams: Callable[[WorkerId, float], bool] = lambda worker, now: False
        """Returns True if a worker with lanes is being stopped, and the grace period for finishing
        its open streams is over."""
        self.trace_for_ping: Callable[[], Trace | None] = lambda: None
        """Returns the tracing data to send with the first ping, if there is any."""
        self.runs = RunRecord("", target.address, target.is_ours)
        self.on_earlier_runs: Callable[[Container[int]], None] = lambda lanes: None
        """Called when the worker has shown that it runs nothing for an earlier balancer any more,
        except in the given lanes."""
        self.why_unfit: Callable[[str], str] = lambda handler: ""
        """Returns why a worker that names this handler must not serve its pool, or an empty
        text."""
        self._unfit_cause = ""
        self._has_asked = False
        """True if the worker's latest message was the question whether its client still waits. The
        question proves that the worker has read its request, so the request must not be reported as
        undelivered if our answer cannot be sent."""
        self._is_ours = target.is_ours
        self._max_body_bytes = max_body_bytes
        self._pong_reader: Callable[[Sequence[Part]], ev.Event | None] | None = None
        """The function that will decode the worker's next message, if that message is the answer to
        a ping. Otherwise None. Pings are sent after connecting, by ``send_after_ping`` and by
        ``ask_idle``."""
        self._expected_replies = 0
        """The number of requests that the worker has been sent and has not answered yet. Any other
        message that awaits an answer, such as a ping, counts as one request. The number is above 1
        only for a batch. A link with lanes does not use it."""
        self._is_supervised = bool(target.kill_token)
        """True if the worker has a supervisor that kills it when the balancer orders that."""
        why = NO_SUPERVISOR if target.secret is None else _OTHER_PROGRAM
        self.why_no_orders = "" if self._is_supervised else why
        """Why ``send_order`` cannot be used, as a text for the user. Empty if it can."""
        self.answer: Answer | None = None
        """The worker's answer to the latest order for its supervisor, or None before the first."""
        self.is_used = True
        """False if the worker has certainly got no request since the latest order for its
        supervisor. It is then not asked again whether it has reached a limit, such as
        ``max_requests``."""
        self.recycle_reason = ""
        """Why a remote worker is to be restarted although it has reached no limit, or empty."""
        self.restarts_at_release = False
        """True if the worker is to be ordered to restart once it has finished its requests."""
        self.exit: Exit | None = None
        """How the worker's process has ended, once the launcher or its supervisor has told that."""
        self.is_crash = False
        self.may_await_exit = target.is_ours or self._is_supervised
        """True while somebody can be expected to tell how the process has ended. If the link closes
        during a request, WorkerLost waits for that."""
        self.on_awaiting_exit: Callable[[ev.WorkerLost], None] | None = None
        """Called once when that wait begins, with the event as far as it is known."""
        self.on_answer: Callable[[Answer], None] = lambda answer: None
        self.is_given_up = False
        """True once the worker's supervisor has been ordered to kill it."""
        self._was_undelivered = False
        """True if the latest message certainly did not reach the worker. The WorkerLost event
        passes this on, so that the core knows that the request has not run there."""
        self._messages = ZmqSocket(self._socket)

    def filenos(self) -> list[int]:
        """Return the file descriptors to poll for this worker: first the one that signals connects
        and disconnects, then the one that signals replies."""
        return [self._monitor.fileno(), int(self._socket.fileno())]

    def set_header(self, is_wanted: bool) -> None:
        """Apply the option ``header`` of the worker's pool. A worker that is pinged always gets
        the header, because a ping has one, too."""
        self.sends_header = is_wanted or self.target.must_ping

    def task_for(
        self, attempt: act.Forward, name: str, request: ClientRequest, trace: Trace | None
    ) -> Task:
        """Build the ``Task`` message that carries a client's request to this worker. ``name`` is
        the request's id for the worker and the log."""
        header = request.header
        fields = (
            request.payload,
            name,
            attempt.attempt,
            attempt.remaining_s,
            attempt.expires_at if self._is_ours else None,
            False,  # is_ping
            attempt.wants_time,
            header.route and route_for_worker(header),
            # ``hello`` marks a client's control messages. The only such message that is forwarded
            # to a worker is a request for a streamed result.
            BEGIN if header.hello else None,
            attempt.declined,
            self.keeps_empty,
            False,  # asks_idle
            trace,
            header.raw,
            False,  # asks_description
            attempt.move_on_s,
            False,  # is_flattened
            0,  # bundle_bytes
        )
        return _new_tuple(Task, fields)

    def send_request(self, attempt: act.Forward, task: Task) -> bool:
        """Send one request to the worker. Return False if it was certainly not delivered."""
        frames = worker_messages.encode_task(task)
        if self.sends_header:
            return self.send(frames)
        self._is_by_name = task.route is not None
        return self.send(frames[1:])

    def send_after_ping(self, attempt: act.Forward, task: Task) -> bool:
        """Ping the worker, and send it the request only when it has answered. Return False if the
        ping was certainly not delivered.

        This is for a request whose attempt on another worker has failed. Whatever killed or froze
        that worker may have hit this worker too. The ping finds that out first, so that the request
        is not blamed for a failure that it has not caused.
        """
        if not self.send(worker_messages.PING):
            return False
        self._was_undelivered = True
        self._pong_reader = partial(self._on_ping_answered, retry=(attempt, task))
        return True

    def send_batch(self, tasks: Sequence[Task]) -> bool:
        """Send several requests in one message. Return False if it was certainly not delivered."""
        return self.send(worker_messages.encode_batch(tasks), len(tasks))

    def ask_next(self, name: str, attempt: act.Forward, bundle_bytes: int) -> bool:
        """Ask a worker that streams its result for the next chunk. Return False if the message was
        certainly not delivered."""
        return self.send(self._encode_next(name, attempt, bundle_bytes))

    def _encode_next(self, name: str, attempt: act.Forward, bundle_bytes: int) -> list[bytes]:
        expires_at = attempt.expires_at if self._is_ours else None
        return worker_messages.encode_next(
            name, attempt.remaining_s, expires_at, attempt.move_on_s, bundle_bytes
        )

    def close_stream(self, action: act.CloseStream) -> bool:
        """Tell the worker to end the result that it is streaming. Return False if the message was
        certainly not delivered."""
        return self.send(worker_messages.encode_close(action.remaining_s))

    def ask_idle(self) -> bool:
        """Ask an idle worker whether it has background work, such as running threads, that a stop
        would interrupt. The message sets no time limit for the answer. Return False if it was
        certainly not delivered."""
        if not self.send(worker_messages.IDLE_QUESTION):
            return False
        self._pong_reader = partial(decode_idle_answer, self.worker)
        return True

    def send_order(self, order: Order) -> None:
        """Send an order for the worker's supervisor. Call this only if ``why_no_orders`` is empty,
        which it can be only in the subclasses for remote workers."""
        self.send(supervisor_messages.encode(order))

    def send(self, frames: Sequence[Any], requests: int = 1) -> bool:
        """Send the worker a message, in which ``requests`` is the number of requests. Return False
        if the message was certainly not delivered. True does not prove that the worker is alive: if
        it has died, ``read`` reports that.

        A send on a ZeroMQ socket can consume the signal that input has arrived, but here that does
        no harm. libzmq looks for input when a send begins, and the reply cannot arrive before the
        last frame has been sent.
        """
        if self._expected_replies:
            return False  # the worker has not answered the previous message
        self._was_undelivered = True
        if self.loss_cause is not None:
            return False
        try:
            self._messages.send(frames[:-1], frames[-1])
        except zmq.ZMQError:
            # The send would block (EAGAIN), which means that there is no connection.
            return False
        self._expected_replies = requests
        self._was_undelivered = False
        return True

    def read_reply(self) -> ev.Event | None:
        """Return the event for the worker's reply, if the reply has arrived. A request has only one
        reply, so there is no need to call this again until the next request. If the result is None,
        call ``read``, because something else may have happened, such as a disconnect."""
        if not self._expected_replies:
            # No reply is due, but libzmq also signals its own events, such as the end of the
            # handshake. Asking the socket clears the signal, which would otherwise keep waking the
            # main loop.
            has_message(self._socket)
            return None
        frames = self._messages.receive(self._expected_replies + _EXTRA_FRAMES)
        return self._to_event(frames) if frames is not None else None

    def _to_event(self, frames: Sequence[Part]) -> ev.Event | None:
        """Decode a worker's message into an event for the core.

        Return None if the message only asks whether the client still waits, or answers the ping of
        ``send_after_ping``. Also return None if the message makes the worker unusable: it is an
        invalid answer to the first ping, or the worker quits without answering its batch. ``read``
        then reports the loss.
        """
        expected = self._expected_replies
        self._expected_replies = 0
        self._has_asked = len(frames) == 2 and frames[0] == worker_messages.WAIT_MESSAGE[0]
        if self._has_asked and expected == 1 and self.attempt is not None:
            self._answer_question(self.attempt)
            return None
        if is_marked_as_last(frames):
            # The worker takes no more requests, because its handler has asked to be replaced. Its
            # disconnect may have been noticed before this reply, and ``_lose`` would keep that less
            # exact cause. So set the cause directly.
            self.loss_cause = LossCause.ASKED_FOR_REPLACEMENT
            if expected > 1 and len(frames) == 2:
                return None
        if self.is_given_up and frames[0] != worker_messages.CHUNK_HEADER:
            # The run has ended by itself, and the supervisor does not kill an idle worker.
            self._lose(LossCause.GIVEN_UP)
            return None
        if self._pong_reader is not None:
            read, self._pong_reader = self._pong_reader, None
            return read(frames)
        if expected > 1:
            replies, took_s = decode_batch_reply(
                frames, expected, self._max_body_bytes, self._is_ours
            )
        elif self.refusals:
            replies = (decode_worker_reply(frames, self._max_body_bytes, self._is_ours),)
        else:
            return self._reply_event(self.worker, frames)
        if self.refusals:
            replies = with_refusals(replies, self.refusals)
            took_s = None
            self.refusals = ()
        return ev.BatchReplied(self.worker, replies, took_s)

    def _on_ping_answered(
        self, frames: Sequence[Part], retry: tuple[act.Forward, Task] | None = None
    ) -> ev.WorkerReady | None:
        if not len(frames[-1]):
            self._lose(LossCause.EMPTY_PONG)
        elif retry is None:
            self.on_earlier_runs(())
            return self._read_pong(frames)
        elif not self.send_request(*retry):
            self._lose(LossCause.CLOSED)
        return None

    def _read_pong(self, frames: Sequence[Part]) -> ev.WorkerReady | None:
        """Return the event for the reply to a ping. Return None if the worker has been sent a
        second ping instead, for the descriptions of its handler, or if it runs a wrong handler."""
        ready = decode_pong(self.worker, frames)
        self._unfit_cause = self.why_unfit(ready.handler)
        if self._unfit_cause:
            self._lose(LossCause.CLOSED)
            return None
        if self.wants_descriptions and offers_descriptions(frames):
            self.wants_descriptions = False
            self._ping(worker_messages.DESCRIBING_PING)
            return None
        self.fitting.read_pong(frames)
        self.descriptions = descriptions_in(frames)
        return ready

    def _ping(self, frames: list[bytes]) -> None:
        if self.send(frames):
            self._pong_reader = self._on_ping_answered
        else:
            self._lose(LossCause.CLOSED)

    def _reply_event(self, worker: WorkerId, frames: Sequence[Part]) -> ev.Event:
        """Decode the reply to a single request into an event. ``worker`` is the worker, or the lane
        of a worker, that had the request."""
        if not self.sends_header:
            self._reads_one_frame = True
            frames = self._as_from_a_handler(frames)
        reply = decode_worker_reply(frames, self._max_body_bytes, self._is_ours)
        if len(frames) == 1:
            return ev.ReplyArrived(worker, reply)
        took_s = decode_took_s(frames)
        if took_s is None and reply.status in (CHUNK_STATUS, END_STATUS):
            return ev.ChunkArrived(worker, reply)
        return ev.ReplyArrived(worker, reply, took_s)

    def _as_from_a_handler(self, frames: Sequence[Part]) -> Sequence[Part]:
        """Return the reply that a Python handler with the same result would have caused. Its
        worker learns from the header what an empty result means, which this worker cannot."""
        if self.keeps_empty or not is_empty_result(frames):
            return frames
        if self._is_by_name:
            return [worker_messages.DONE_WITH_VALUE, *frames]
        return worker_messages.RETURNED_NONE_REPLY

    def _answer_question(self, attempt: act.Forward) -> None:
        """Answer a worker that has asked whether the client of its request still waits. Whatever
        the answer is, the attempt goes on until the worker replies to the request."""
        if self.is_open(attempt.request):
            self.send(worker_messages.WAIT_MESSAGE)
        else:
            self.send(worker_messages.encode_close(attempt.remaining_s))

    def read(self) -> Iterator[ev.Event]:
        """Yield the events since the last call: the worker's replies, and whether it has connected,
        become ready or been lost.

        A worker's last reply may arrive just before its disconnect. So if the link is lost, replies
        are read once more before WorkerLost is yielded. Otherwise an answered request would count
        as failed.
        """
        yield from self._replies()
        self.watch()
        if self.outlives_process:
            self._lose(LossCause.EXITED)
        if self._has_just_connected:
            self._has_just_connected = False
            target = self.target
            host = target.address.rpartition(":")[0] if target.address.startswith("tcp://") else ""
            yield ev.WorkerConnected(
                self.worker,
                target.beside_older,
                host,
                has_supervisor=target.secret is not None,
                takes_kill_orders=bool(target.kill_token),
            )
            if not target.must_ping:
                yield ev.WorkerReady(self.worker)
            else:
                self._ping(worker_messages.encode_ping(self.trace_for_ping()))
        if self.loss_cause is not None and not self._delays_loss():
            yield from self._replies()
            yield self._loss_event(self.loss_cause)

    def _delays_loss(self) -> bool:
        """Return True if the link is lost, but WorkerLost must wait for more input."""
        has_closed = self.loss_cause is LossCause.CLOSED or self.is_over_memory
        awaits_exit = has_closed and self.may_await_exit and self._is_busy
        if awaits_exit and (announce := self.on_awaiting_exit) is not None:
            self.on_awaiting_exit = None
            announce(self._loss_event(LossCause.CLOSED))
        return (awaits_exit and self.may_await_exit) or self._awaits_last_replies

    @property
    def _is_busy(self) -> bool:
        """Return True if the worker has been sent a request, and has not replied to it."""
        return bool(self._expected_replies) and not (self._pong_reader or self._was_undelivered)

    def _take_answer(self, frames: Sequence[Part]) -> None:
        self.answer = supervisor_messages.decode(Answer, frames)
        self.on_answer(self.answer)

    def _loss_event(self, cause: LossCause) -> ev.WorkerLost:
        exact_cause = self.exit.how if self.exit and cause is LossCause.EXITED else None
        if self.is_given_up:
            exact_cause = LossCause.GIVEN_UP
        exit = self.exit
        if self.is_over_memory:
            exit = exit or Exit("")
            exit.how = "killed at its memory limit"
        may_need_header = not (self.sends_header or self._reads_one_frame)
        if may_need_header and cause is LossCause.CLOSED and self._is_busy:
            # A worker that waits for a second frame fails at its first request.
            exact_cause = LossCause.MAY_NEED_HEADER
            exit = Exit(exact_cause)
        return ev.WorkerLost(
            self.worker,
            LossCause.OVER_MEMORY
            if self.is_over_memory
            else exact_cause or self._unfit_cause or cause,
            undelivered=self._was_undelivered and not self._has_asked,
            is_silent=cause is LossCause.SILENT,
            is_over_memory=self.is_over_memory,
            is_crash=self.is_crash,
            exit=exit,
        )

    def close(self) -> None:
        super().close()
        self.runs.close()
        # After ``send_after_ping``, the reader refers to a request, which may be large. Free it.
        self._pong_reader = None

    def _replies(self) -> Iterator[ev.Event]:
        # A socket may claim to have input (POLLIN) when it has no message (zeromq/libzmq issue
        # 4527). So do not ask it, but receive until nothing is left.
        while (event := self.read_reply()) is not None:
            yield event
