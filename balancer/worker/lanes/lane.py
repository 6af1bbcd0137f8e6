"""One request of a worker with lanes, from its arrival to the last reply."""

import asyncio
import math
from collections.abc import Callable
from contextlib import suppress
from contextvars import ContextVar
from queue import Empty, SimpleQueue
from time import monotonic
from typing import NamedTuple, Protocol

from balancer.wire import worker_messages
from balancer.wire.binary_task import Task
from balancer.worker.calls.replies import current_for
from balancer.worker.handler import Current, own_request, owned_by
from balancer.worker.lifetime.handler_forks import exit_if_forked
from balancer.worker.sockets.rep_socket import RouterSocket
from balancer.worker.temp_dir import TempDirOwner

WORK_CHECK_S = 0.25
own_lane = ContextVar["Lane | None"]("own_lane", default=None)


class Address(NamedTuple):
    """Where the replies of a lane go: a socket, and the envelope that names peer and lane."""

    socket: RouterSocket
    envelope: tuple[bytes, ...]

    @property
    def peer(self) -> tuple[RouterSocket, bytes]:
        """What all lanes of one connection have in common."""
        return self.socket, self.envelope[0]


class Owner(Protocol):
    """What a lane needs of its router. Only the thread of the event loop may call these."""

    def send(self, address: Address, reply: list[bytes]) -> None: ...
    def report_length(self, lane: "Lane") -> None: ...
    def finish(self, lane: "Lane", reply: list[bytes] | None) -> None: ...


def _nothing(*_: object) -> None:
    pass


class Lane(TempDirOwner):
    """Passes messages between the balancer and the task or thread that runs one request."""

    def __init__(self, owner: Owner, address: Address, task: Task) -> None:
        self.address = address
        self.task = task
        """The request. It has the time limit of the current chunk, if this is a stream."""
        self.began_at = monotonic()
        self.is_finished = False
        self.is_cancelled = False
        self.is_abandoned = False
        """True if a stream is to end: the worker stops, or has a new balancer or none."""
        self.has_lost_balancer = False
        """True if the connection of the request has closed, so that no reply can arrive."""
        self.may_be_endless = True
        """False for an HTTP request, unless its response has begun without a known length."""
        self.on_message: Callable[[], object] = _nothing
        self.on_silence: Callable[[bool], object] = _nothing
        """Called from ``silent_at`` on, and with True if the request may have ended."""
        self.silent_at = math.inf
        self.on_cancel: Callable[[bool], object] = _nothing
        """Stops the work, if that is possible. Its argument is True after a timeout."""
        self._loop = asyncio.get_running_loop()
        self._is_in_thread = False
        self.has_work_left: Callable[[], object] = _nothing
        """Returns True while a thread still works for the lane's cancelled task."""
        self._owner = owner
        self._messages = SimpleQueue[Task | None]()

    @property
    def ends_at(self) -> float:
        """Return when the balancer gives up the request or its current chunk."""
        remaining_s = self.task.remaining_s
        return math.inf if remaining_s is None else self.began_at + remaining_s

    # --- for the router ---------------------------------------------------------------------------

    def deliver(self, message: Task | None) -> None:
        """Hand over the balancer's message about this request. None only wakes the reader."""
        if message is not None and message.stream == worker_messages.NEXT:
            self.task = self.task._replace(remaining_s=message.remaining_s)
            self.began_at = monotonic()
        self._messages.put(message)
        self.on_message()

    def cancel(self, *, is_late: bool) -> None:
        """Stop the work, and end its stream at the next chunk. One last reply follows."""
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
        """Return a message that has come after the work had ended, if there is one."""
        while not self._messages.empty():
            if (message := self._messages.get_nowait()) is not None:
                return message
        return None

    def close(self) -> None:
        """Drop the callbacks, which would keep the request in memory until a garbage collection."""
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

    def leave_loop(self) -> None:
        """Note that a thread uses this lane from now on."""
        self._is_in_thread = True

    def in_loop(self, function: Callable[..., object], *arguments: object) -> None:
        """Call a function in the thread of the event loop."""
        if not self._is_in_thread:
            function(*arguments)
            return
        with suppress(RuntimeError):  # the loop is closed, because the worker ends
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
        """Send a reply after which the request goes on: a chunk or a question."""
        exit_if_forked()
        self.in_loop(self._owner.send, self.address, reply)

    def begin_response(self, *, has_known_length: bool) -> None:
        """Note that the first chunk of an HTTP response follows."""
        exit_if_forked()
        self.may_be_endless = not has_known_length
        if has_known_length:
            self.in_loop(self._owner.report_length, self)

    def finish(self, reply: list[bytes] | None) -> None:
        """Free the lane, with a last reply if anybody waits for one."""
        exit_if_forked()
        if self.has_work_left():
            self._loop.call_later(WORK_CHECK_S, self.finish, reply)
        else:
            self.remove_temp_dir()
            self.in_loop(self._owner.finish, self, reply)
