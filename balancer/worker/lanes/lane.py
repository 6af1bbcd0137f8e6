"""The lane of one request in a worker with ``--concurrency``, from its arrival to the last reply.

The lane server reads the worker's sockets on the event loop, and opens a lane for each request. The
request itself runs in an asyncio task or in a thread, and uses its lane to receive and to send.
"""

import asyncio
import math
from collections.abc import Callable
from contextlib import suppress
from contextvars import ContextVar
from queue import Empty, SimpleQueue
from time import monotonic
from typing import NamedTuple, Protocol

from balancer.protocol.wire import worker_messages
from balancer.protocol.wire.task import Task
from balancer.worker.calls.replies import current_for
from balancer.worker.current_request import Current, own_request, owned_by
from balancer.worker.lifetime.handler_forks import exit_if_forked
from balancer.worker.sockets.rep_socket import RouterSocket
from balancer.worker.temp_dir import TempDirOwner

WORK_CHECK_S = 0.25
own_lane = ContextVar["Lane | None"]("own_lane", default=None)


class Address(NamedTuple):
    """Where the replies of a lane go: a socket, and the ZeroMQ envelope. The envelope's first frame
    names the peer, and a balancer puts the number of the lane into the second."""

    socket: RouterSocket
    envelope: tuple[bytes, ...]

    @property
    def peer(self) -> tuple[RouterSocket, bytes]:
        """The socket and the peer's identity, which are the same for all lanes of one
        connection."""
        return self.socket, self.envelope[0]


class Owner(Protocol):
    """What a lane needs of its lane server. Only the thread of the event loop may call
    ``finish``."""

    def send(self, address: Address, reply: list[bytes]) -> None: ...
    def report_length(self, lane: Lane) -> None: ...
    def finish(self, lane: Lane, reply: list[bytes] | None) -> None: ...


def _nothing(*_: object) -> None:
    pass


class Lane(TempDirOwner):
    """Passes messages between the balancer and the task or thread that runs one request."""

    def __init__(self, owner: Owner, address: Address, task: Task) -> None:
        self.address = address
        self.task = task
        """The request. In a stream, each chunk has a time limit of its own, so ``remaining_s`` is
        updated whenever the balancer asks for the next chunk."""
        self.began_at = monotonic()
        self.is_finished = False
        self.is_cancelled = False
        self.is_abandoned = False
        """True if the lane's stream must end, because the worker stops, has lost its balancer, or
        has a new one. ``receive`` then no longer waits."""
        self.has_lost_balancer = False
        """True if the connection that the request came on has closed, so that no reply can be
        delivered."""
        self.may_be_endless = True
        """True if the request may be a stream that never ends by itself. A worker that is being
        replaced ends such streams after ``stop_grace``. For an HTTP request it is only True once
        the response has begun without a known length."""
        self.on_message: Callable[[], object] = _nothing
        self.on_silence: Callable[[bool], object] = _nothing
        """A callback for a request that has sent nothing for a while. It may send the balancer a
        message, whose answer tells whether the client is still there. From the time ``silent_at``
        on, the lane server calls it periodically with False. The lane server calls it with True
        when the balancer hints that the request may have ended, as when its client has left."""
        self.silent_at = math.inf
        self.on_cancel: Callable[[bool], object] = _nothing
        """A callback that stops the request's task, if that is possible, when the lane is
        cancelled. Its argument is True if the cause is a timeout."""
        self._loop = asyncio.get_running_loop()
        self._is_in_thread = False
        self.has_work_left: Callable[[], object] = _nothing
        """A callback that returns True while a thread still works for the lane's cancelled task.
        Until then ``finish`` does not free the lane."""
        self._owner = owner
        self._messages = SimpleQueue[Task | None]()

    @property
    def ends_at(self) -> float:
        """The time at which the balancer gives up on the request, or on the current chunk of its
        stream."""
        remaining_s = self.task.remaining_s
        return math.inf if remaining_s is None else self.began_at + remaining_s

    # --- for the lane server ----------------------------------------------------------------------

    def deliver(self, message: Task | None) -> None:
        """Queue a message from the balancer for this request, and wake the code that waits for it.
        With None, only wake that code."""
        self.queue(message)
        self.on_message()

    def queue(self, message: Task | None) -> None:
        if message is not None and message.stream == worker_messages.NEXT:
            self.task = self.task._replace(remaining_s=message.remaining_s)
            self.began_at = monotonic()
        self._messages.put(message)

    def cancel(self, *, is_late: bool) -> None:
        """Stop the request's work if that is possible, and end its stream at the next chunk. The
        work still sends one last reply. ``is_late`` says that the cause is a timeout."""
        if not self.is_cancelled:
            self.is_cancelled = True
            self.on_cancel(is_late)
            self.deliver(Task(b"", stream=worker_messages.CLOSE))

    def abandon(self) -> None:
        if not self.is_abandoned:
            self.is_abandoned = True
            self.deliver(None)

    def lose_balancer(self) -> None:
        self.has_lost_balancer = self.is_abandoned = True
        self.deliver(None)

    def unread_message(self) -> Task | None:
        """Return a message that was delivered and that the request has ended without reading, or
        None. The balancer still waits for a reply to it."""
        while not self._messages.empty():
            if (message := self._messages.get_nowait()) is not None:
                return message
        return None

    def close(self) -> None:
        """Mark the lane as finished, and drop its callbacks. They form reference cycles, which
        would keep the request in memory until a garbage collection."""
        self.is_finished = True
        self.on_message = _nothing
        self.on_silence = _nothing
        self.on_cancel = _nothing
        self.has_work_left = _nothing

    # --- for the task or thread -------------------------------------------------------------------

    def enter(self) -> None:
        """Make this the request that ``current()`` describes, in the caller's context."""
        own_lane.set(self)
        own_request.set(self._current)

    def _current(self) -> Current:
        return owned_by(self, current_for(self.task, self.began_at))

    def begin_step(self) -> None:
        """Restart the time that ``current()`` reports, for the next step of a generator."""
        self.began_at = monotonic()

    def leave_loop(self) -> None:
        """Note that the request runs in a thread from now on, so that ``in_loop`` must pass calls
        to the event loop."""
        self._is_in_thread = True

    def in_loop(self, function: Callable[..., object], *arguments: object) -> None:
        """Call a function in the thread of the event loop."""
        if not self._is_in_thread:
            function(*arguments)
            return
        # The loop is already closed if the worker is exiting, and the call is then dropped.
        with suppress(RuntimeError):
            self._loop.call_soon_threadsafe(function, *arguments)

    def receive(self, timeout_s: float | None) -> Task | None:
        """Return the next message, or None if none has come in time or the lane is abandoned."""
        try:
            if self.is_abandoned or timeout_s == 0:
                return self._messages.get_nowait()
            return self._messages.get(timeout=timeout_s)
        except Empty:
            return None

    def send(self, reply: list[bytes]) -> None:
        """Send a reply after which the request stays open: a chunk, or the question whether the
        client still waits."""
        exit_if_forked()
        self.in_loop(self._owner.send, self.address, reply)

    def begin_response(self, *, has_known_length: bool) -> None:
        """Note that an HTTP response is about to send its first chunk. If its length is known, tell
        the balancer, which then waits for the response's end before it replaces this worker."""
        exit_if_forked()
        self.may_be_endless = not has_known_length
        if has_known_length:
            self.in_loop(self._owner.report_length, self)

    def finish(self, reply: list[bytes] | None) -> None:
        """Send the last reply, and free the lane. If ``reply`` is None but the balancer still waits
        for a reply, the lane server makes one up. If the request was cancelled and a thread still
        works for it, the reply is sent and the lane is freed only after that thread has
        finished."""
        exit_if_forked()
        if self.has_work_left():
            self._loop.call_later(WORK_CHECK_S, self.finish, reply)
        else:
            self.remove_temp_dir()
            self.in_loop(self._owner.finish, self, reply)
