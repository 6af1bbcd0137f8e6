"""Answer the balancer with what an application writes: in one reply, or in the chunks of a stream.

**Worker and balancer take turns** (``Turn``). The worker has the first. Each chunk or question that
it sends gives the turn to the balancer. The balancer gives it back when the client has room for
more, or has left. The worker's last reply ends the exchange. If the worker stops or has lost its
balancer, no answer will come, and the exchange ends without a last reply. ::

    WORKER --SENT--> BALANCER --ANSWERED--> WORKER
    WORKER --FINISHED--> OVER <--ABANDONED-- BALANCER

**The body goes out whole if it can** (``Body``). That frees the worker at once, and until then
another worker can repeat the request. So a complete body that fits into one reply waits HOLD_S for
the application's end. Any other body goes out as soon as the worker has the turn, and its first
chunk makes the response a stream for good. A request that allows no stream gets one reply. ::

    EMPTY --WRITTEN--> HELD --FIRST_CHUNK--> STREAMING --LAST_CHUNK--> END_TOLD
    EMPTY -----------------FIRST_CHUNK-----> STREAMING

Each of the two changes only as its table says. A missing entry is our bug, and raises KeyError.
Two facts are independent of them, and can become true at any time: ``is_ended``, which is about the
application, and ``client_has_left``. An exchange that is ended may still have chunks to send.

With its turn, the worker sends the first of these that it has:

1. The last reply, if the application has ended: the whole response or its error. In a stream, once
   all parts are sent, the end or the error that has ended it. If the client has left, only the end.
2. A chunk with the parts that are ready. Those that are written meanwhile make the next chunk.
3. With ``tells_end_of_body``, the news that the body is complete although the application goes on.
4. After a silence, an empty chunk. Before the response, a question whether the client still waits.

The application's thread sends as it writes. If it is busy while parts wait, the ticker does. Only a
call of ``break_silence`` sends the fourth.

No part waits more than about 20 ms for a later one, unless native code holds the GIL. The head of
server-sent events waits for half a second at most. The application waits while it is
CHUNK_BYTES_MAX ahead of the chunks that are under way.

Parts that nobody reads are dropped, up to DROPPED_BYTES_MAX or the time of a request. The
application then gets a BrokenPipeError, and the log says so. Until then, a HEAD for an endless WSGI
stream holds its worker, and an ASGI call counts as a background task. A client that leaves after
the complete body of a WSGI response has no effect.
"""

from contextlib import AbstractContextManager
from enum import StrEnum
from math import inf
from time import monotonic
from typing import Protocol

from balancer.errors.handler import Decline, Retry
from balancer.text.units import format_size_bytes
from balancer.wire import worker_messages
from balancer.wire.binary_task import Task
from balancer.wire.http_messages import FILE_OF_APP, FileRange, HttpRequest
from balancer.wire.worker_messages import CHUNK_HEADER, encode_bytes, encode_value
from balancer.worker.app.flush_thread import TICK_S
from balancer.worker.app.response import AppResponse
from balancer.worker.app.response_file import ResponseFile, whole_body
from balancer.worker.calls.replies import current_for, reply_to_error, reply_to_too_large
from balancer.worker.handler import Current, owned_by
from balancer.worker.logs.error_log import log_error
from balancer.worker.logs.exception_text import describe
from balancer.worker.sockets.inbox import POLL_TIMEOUT_MS
from balancer.worker.temp_dir import TempDirOwner

CHUNK_BYTES_MAX = 2 * 1024 * 1024
"""An application waits while it is this far ahead of its client."""
DROPPED_BYTES_MAX = 1024**3
HOLD_S = TICK_S
SILENCE_S = 0.25
LOOK_INTERVAL_S = 0.001
"""An application that writes many parts looks for the balancer's message only this often."""
STOP_WAIT_S = 1.0
"""How long a worker that stops waits for the answer to its question."""


class Turn(StrEnum):
    """Who sends the next message."""

    WORKER = "worker"
    BALANCER = "balancer"
    OVER = "over"
    """Nobody: the last reply has been sent, or nobody is left to get it."""


class TurnSignal(StrEnum):
    SENT = "sent"
    ANSWERED = "answered"
    FINISHED = "finished"
    ABANDONED = "abandoned"


TURN_TRANSITIONS: dict[Turn, dict[TurnSignal, Turn]] = {
    Turn.WORKER: {TurnSignal.SENT: Turn.BALANCER, TurnSignal.FINISHED: Turn.OVER},
    Turn.BALANCER: {TurnSignal.ANSWERED: Turn.WORKER, TurnSignal.ABANDONED: Turn.OVER},
}


class Body(StrEnum):
    """How far the body has got. One that goes out whole stays EMPTY or HELD to the end."""

    EMPTY = "empty"
    """Nothing is to be sent before the application ends."""
    HELD = "held"
    """The application has written, and no chunk has been sent."""
    STREAMING = "streaming"
    END_TOLD = "end told"
    """Still a stream, but the client knows that it has the whole body."""


class BodySignal(StrEnum):
    WRITTEN = "written"
    """The first call of ``write`` or ``hold``."""
    FIRST_CHUNK = "first chunk"
    LAST_CHUNK = "last chunk"
    """A chunk says that the body is complete. It may be the first one, too."""


BODY_TRANSITIONS: dict[Body, dict[BodySignal, Body]] = {
    # An EMPTY body begins a stream with its head alone, or if it is too large for one reply.
    Body.EMPTY: {BodySignal.WRITTEN: Body.HELD, BodySignal.FIRST_CHUNK: Body.STREAMING},
    Body.HELD: {BodySignal.FIRST_CHUNK: Body.STREAMING},
    Body.STREAMING: {BodySignal.LAST_CHUNK: Body.END_TOLD},
}

# In Python 3.11, looking up a member of an enum takes ten times as long as a name of the module.
_WORKER = Turn.WORKER
_BALANCER = Turn.BALANCER
_OVER = Turn.OVER
_SENT = TurnSignal.SENT
_ANSWERED = TurnSignal.ANSWERED
_FINISHED = TurnSignal.FINISHED
_EMPTY = Body.EMPTY
_HELD = Body.HELD
_END_TOLD = Body.END_TOLD
_WRITTEN = BodySignal.WRITTEN
_IN_STREAM = {Body.STREAMING, Body.END_TOLD}


class NoReader(BrokenPipeError):
    """Raised in an application that writes what nobody reads."""


class StartsTicks(Protocol):
    """Has an exchange advanced every TICK_S for as long as it has news."""

    def start(self) -> None: ...


class Sockets(Protocol):
    """What an exchange needs of its lane."""

    max_body_bytes: int

    @property
    def ticker(self) -> StartsTicks: ...
    @property
    def lock(self) -> AbstractContextManager[object]: ...
    @property
    def is_stopped(self) -> bool: ...
    @property
    def has_lost_balancer(self) -> bool: ...
    def receive_continuation(self, timeout_ms: int) -> Task | None: ...
    def send(self, reply: list[bytes]) -> None: ...
    def finish(self, reply: list[bytes] | None) -> None: ...


class Exchange(TempDirOwner):
    """One request to an application, from its arrival until the worker's last reply to it.

    Call the methods that change it with the lane's lock.
    """

    _has_logged_no_reader = False
    _held_until = inf
    _look_at = 0.0
    _drop_until = inf
    _dropped_bytes = 0

    def __init__(self, lane: Sockets, task: Task, request: HttpRequest, now: float) -> None:
        self.request = request
        self.response = AppResponse(request["method"])
        self.lock = lane.lock
        self.client_has_left = False
        self.is_ended = False
        """The application needs the worker no longer."""
        self.error_reply: list[bytes] | None = None
        self.tells_end_of_body = False
        """True if the client is to be released before the application has ended."""
        self.may_be_silent = False
        """True if a stream without a known length is to get long time limits."""
        self._lane = lane
        self.task = task
        self._may_stream = task.stream is not None
        self._turn = _WORKER
        self._body = _EMPTY
        self._chunk_file: ResponseFile | None = None
        self.turn_changed_at = self._began_at = now

    @property
    def is_over(self) -> bool:
        return self._turn is _OVER

    @property
    def is_stream(self) -> bool:
        return self._body in _IN_STREAM

    @property
    def is_at_endpoint(self) -> bool:
        """False for a cluster's local worker, which alone gets times by the balancer's clock."""
        return self.task.expires_at is None

    def current(self) -> Current:
        """Describe the request for ``balancer.current()``. Each chunk has its own deadline."""
        return owned_by(self, current_for(self.task, self._began_at))

    # --- the application --------------------------------------------------------------------------

    def write(self, part: bytes) -> bool:
        """Add a part to the body, and send what can be sent. Return True if the lane was used.
        Raise NoReader above the limits for parts that nobody reads."""
        response, now = self.response, monotonic()
        if response.is_complete or self.client_has_left:
            self._drop(part, now)
        else:
            response.add(part)
        if self._body is _EMPTY:
            self._body, self._held_until = BODY_TRANSITIONS[self._body][_WRITTEN], now + HOLD_S
        is_held = self._body is _HELD and response.is_complete and now < self._held_until
        is_due = not is_held and (
            self._turn is not _BALANCER or now >= self._look_at or self.is_full
        )
        if is_due:
            self._look_at = now + LOOK_INTERVAL_S
            self.advance()
        self._lane.ticker.start()
        return is_due

    def _drop(self, part: bytes, now: float) -> None:
        """Count a part that nobody reads. Without a limit, an endless body would never end."""
        limit_s = self.task.remaining_s or inf
        self._drop_until = min(self._drop_until, now + limit_s)
        self._dropped_bytes += len(part)
        if now > self._drop_until or self._dropped_bytes > DROPPED_BYTES_MAX:
            is_late = now > self._drop_until
            limit = f"for {limit_s:.0f} s" if is_late else format_size_bytes(DROPPED_BYTES_MAX)
            problem = f"the application has written {limit} to a client that reads no more"
            if not self._has_logged_no_reader:
                text = f"request {self.task.id!r} is stopped: {problem}"
                log_error(text, request=self.task.id, level="warning")
            self._has_logged_no_reader = True
            raise NoReader(problem)

    def write_file(self, start: int, size_bytes: int) -> None:
        """Begin the body with bytes of the file that the gateway was given. Wait until they are
        sent, because the next request may write the file anew."""
        self._send_and_wait(self._chunk())
        self.response.skip(size_bytes)
        self._send_and_wait([CHUNK_HEADER, *encode_value((FILE_OF_APP, start, size_bytes))])
        self._send_and_wait(self._chunk())  # the gateway asks for one chunk ahead

    def _send_and_wait(self, chunk: list[bytes]) -> None:
        if not self.client_has_left:
            self._send(chunk)
        while self._turn is _BALANCER:
            self._receive(POLL_TIMEOUT_MS)

    def hold(self) -> None:
        """Send the complete body after HOLD_S, unless the application has ended by then."""
        if self._body is _EMPTY:
            self._body = BODY_TRANSITIONS[self._body][_WRITTEN]
            self._held_until = monotonic() + HOLD_S
        elif self._body in _IN_STREAM:
            self.advance()
        self._lane.ticker.start()

    def fail(self, error: BaseException) -> None:
        """Log an exception of the application. It ends a response that is not complete."""
        if isinstance(error, NoReader):
            return
        if self.is_ended or self.response.is_complete or self.error_reply is not None:
            log_error(f"request {self.task.id!r} failed after its response", error, self.task.id)
            return
        if self.is_stream and isinstance(error, Decline | Retry):
            error = RuntimeError(f"{describe(error)} (raised after the first chunk)")
        self.error_reply = reply_to_error(self.task, error)

    def end(self) -> None:
        """Note that the application needs the worker no longer, and send what can be sent."""
        self.is_ended = True
        self.advance()
        if self._turn is not _OVER:
            self._lane.ticker.start()

    @property
    def is_full(self) -> bool:
        """True while the application must wait for its client."""
        return self.response.unsent_bytes >= CHUNK_BYTES_MAX and self._body in _IN_STREAM

    @property
    def has_news(self) -> bool:
        """True if something waits for the worker's turn, or for the end of HOLD_S."""
        if self._turn is _OVER or self.client_has_left:
            return False
        is_held = self._body is _HELD
        return is_held or self.is_ended or self.response.unsent_bytes > 0 or self._must_tell_end()

    @property
    def awaits_balancer(self) -> bool:
        return self._turn is _BALANCER

    # --- the balancer -----------------------------------------------------------------------------

    def advance(self, timeout_ms: int = 0) -> None:
        """Receive and reply until one side has nothing to say. Wait for one message at most."""
        while self._turn is _WORKER or (self._turn is _BALANCER and self._receive(timeout_ms)):
            if (last := self._last_reply()) is not None:
                self._finish(_FINISHED, last)
                return
            if (chunk := self._next_chunk()) is None:
                return
            self._send(chunk)
            timeout_ms = 0

    def break_silence(self, *, may_begin: bool = False, may_ask: bool = False) -> bool:
        """After SILENCE_S, give the balancer its turn, so that it can tell if the client has left.
        Return True if that was done.

        A stream sends an empty chunk, which also starts its time limit again. With ``may_begin``
        the head does so. Otherwise the worker can only ask, and the time limit stays.
        """
        is_silent = self._turn is _WORKER and monotonic() >= self.turn_changed_at + SILENCE_S
        if not is_silent or self.client_has_left or not self._may_stream:
            return False
        if self.is_stream or may_begin:
            self._send(self._chunk())
        elif may_ask and self._has_version_2():
            self._send(worker_messages.WAIT_MESSAGE)
        else:
            return False
        self.advance()
        return True

    def check_lane(self) -> None:
        """Notice a stop or the loss of the balancer while the worker has the turn, and so waits for
        no message. Either ends a stream. A request without a response can still be answered after a
        stop. After the loss of the balancer its client has left, but it keeps its lane."""
        if self._turn is not _WORKER or self.client_has_left:
            return
        if self.is_stream and (self._lane.is_stopped or self._lane.has_lost_balancer):
            self._leave()
            # Not END_REPLY, with which the client would take the response for complete.
            self._finish(_FINISHED, worker_messages.RETURNED_NONE_REPLY)
        elif self._lane.has_lost_balancer:
            self._leave()

    def _send(self, reply: list[bytes]) -> None:
        self._turn, self.turn_changed_at = TURN_TRANSITIONS[self._turn][_SENT], monotonic()
        self._lane.send(reply)

    def _finish(self, signal: TurnSignal, reply: list[bytes] | None) -> None:
        self._turn = TURN_TRANSITIONS[self._turn][signal]
        if self._chunk_file is not None:
            self._chunk_file.close()
        self._lane.finish(reply)

    def _receive(self, timeout_ms: int) -> bool:
        """Take the balancer's message. Return True if that gives the worker its turn."""
        task = self._lane.receive_continuation(timeout_ms)
        now = monotonic()
        if task is None:
            has_waited = self._body in _IN_STREAM or now > self.turn_changed_at + STOP_WAIT_S
            if self._lane.has_lost_balancer or (self._lane.is_stopped and has_waited):
                self._leave()
                self._finish(TurnSignal.ABANDONED, None)
            return False
        self._turn, self.turn_changed_at = TURN_TRANSITIONS[self._turn][_ANSWERED], now
        if task.stream == worker_messages.CLOSE:
            self._leave()
        elif task.stream == worker_messages.NEXT:
            self.task, self._began_at = self.task._replace(remaining_s=task.remaining_s), now
        return True

    def _leave(self) -> None:
        self.client_has_left = True
        self.response.take(self.response.unsent_bytes)

    def _last_reply(self) -> list[bytes] | None:
        """Return the reply that ends the exchange, if it is time for it."""
        if not self.is_ended:
            return None
        if self.client_has_left:
            return worker_messages.END_REPLY
        if self._body in _IN_STREAM:
            if self.response.unsent_bytes:
                return None
            return self.error_reply or worker_messages.END_REPLY
        if self.error_reply is not None:
            return self.error_reply
        if self._fits():
            return encode_value(self._with_head(self._whole_body()))
        if self._may_stream:
            return None
        return reply_to_too_large(self.task, self.response.unsent_bytes, self._lane.max_body_bytes)

    def _next_chunk(self) -> list[bytes] | None:
        if self.client_has_left or not self._may_stream:
            return None
        if self._body not in _IN_STREAM:
            is_held = self.response.is_complete and monotonic() < self._held_until and self._fits()
            has_begun = self.is_ended or (self._body is _HELD and self.error_reply is None)
            return self._chunk() if has_begun and not is_held else None
        if self.response.unsent_bytes:
            return self._chunk()
        if self._must_tell_end():
            self._body = BODY_TRANSITIONS[self._body][BodySignal.LAST_CHUNK]
            return [CHUNK_HEADER, *encode_value(None)]
        return None

    def _must_tell_end(self) -> bool:
        return self.tells_end_of_body and self.response.is_complete and self._body is not _END_TOLD

    def _fits(self) -> bool:
        return self.response.head_bytes + self.response.unsent_bytes <= self._lane.max_body_bytes

    def _chunk(self) -> list[bytes]:
        if self._chunk_file is None:
            self._chunk_file = ResponseFile(self.request, CHUNK_BYTES_MAX, places=2)
            self._body = BODY_TRANSITIONS[self._body][BodySignal.FIRST_CHUNK]
            is_whole = self.response.is_complete and self._fits()
            body = self._whole_body() if is_whole else b"".join(self._take_chunk())
            if is_whole and self.tells_end_of_body and self._has_version_2():
                self._body = BODY_TRANSITIONS[self._body][BodySignal.LAST_CHUNK]
            return [CHUNK_HEADER, *encode_value(self._with_head(body))]
        parts = self._take_chunk()
        if in_file := self._chunk_file.write(parts):
            return [CHUNK_HEADER, *encode_value(in_file)]
        return [CHUNK_HEADER, encode_bytes(parts)]

    def _take_chunk(self) -> list[bytes | memoryview]:
        room_bytes = self._lane.max_body_bytes - self.response.head_bytes
        return self.response.take(max(1, min(room_bytes, CHUNK_BYTES_MAX)))

    def _whole_body(self) -> bytes | FileRange:
        return whole_body(self.request, self.response.take(self.response.unsent_bytes))

    def _with_head(self, body: bytes | FileRange) -> list[object]:
        response = self.response
        value = [response.status, response.headers, body]
        if self._body is _END_TOLD:
            return [*value, response.status_text, True]
        if self.may_be_silent and self.is_stream and not response.has_known_length:
            return [*value, response.status_text, False]
        if response.status_text and self._has_version_2():
            value.append(response.status_text)
        return value

    def _has_version_2(self) -> bool:
        """Return False if the request comes from the first release, which knows fewer replies."""
        return self.request.get("version", 1) >= 2
