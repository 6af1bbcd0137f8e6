"""One connection on an asyncio event loop. The loop watches its sockets; there is no task."""

import asyncio
import contextlib
import itertools
import math
import weakref
from collections.abc import Coroutine, Sequence
from heapq import heappop, heappush
from time import monotonic
from typing import Any

from balancer.client.calls import (
    DEFAULT_PRIORITY,
    IN_FLIGHT_MAX,
    UNSENT,
    USED_AFTER_CLOSE,
    Call,
    Request,
)
from balancer.client.connection.connection import Connection
from balancer.client.connection.dialer import KeyPath
from balancer.wire.reply import Reply

AsyncCall = Call[asyncio.Future[None]]
"""The call's owner is a future, which is done when the call has ended."""
CallTask = asyncio.Task[Any]


class _ClosesWhenCollected:
    """Closes a connection as soon as this object is garbage-collected."""

    def __init__(self, connection: "LoopConnection") -> None:
        weakref.finalize(self, connection.close)

    def drop_reference(self) -> None:
        """Do nothing. The event loop drops its reference to this object after the call, and so the
        connection is closed."""


class _Places:
    """A semaphore that lets tasks pass by the priority of their requests."""

    def __init__(self, count: int) -> None:
        self._free = count
        self._numbers = itertools.count()
        self._waiting: list[tuple[int, int, asyncio.Future[None]]] = []
        """A heap. The numbers keep the order within a priority."""

    async def take(self, priority: int | None) -> None:
        """Wait for a place. The caller must ``give_back`` it."""
        if self._free:
            self._free -= 1
            return
        place = asyncio.get_running_loop().create_future()
        priority = DEFAULT_PRIORITY if priority is None else priority
        heappush(self._waiting, (priority, next(self._numbers), place))
        try:
            await place
        except asyncio.CancelledError:
            if not place.cancelled():  # it got the place just before
                self.give_back()
            raise

    def give_back(self) -> None:
        while self._waiting:
            place = heappop(self._waiting)[2]
            if not place.done():
                place.set_result(None)
                return
        self._free += 1


class LoopConnection:
    """The connection behind ``AsyncClient``. It belongs to the event loop of the first call."""

    def __init__(self, address: str | Sequence[str], key: KeyPath = None) -> None:
        """Start to connect. Raise TypeError or ValueError if an address is invalid."""
        self._connection: Connection[asyncio.Future[None]] = Connection(address, monotonic(), key)
        self.streams = self._connection.streams
        self._loop: asyncio.AbstractEventLoop | None = None
        self._watched: tuple[int, ...] = ()
        self._watched_generation = 0
        self._timer: asyncio.TimerHandle | None = None
        self._timer_at = math.inf
        self._is_advancing = False
        self._places = _Places(IN_FLIGHT_MAX)
        self._tasks: set[CallTask] = set()
        """The tasks of submitted calls that have not ended."""

    def check_open(self) -> None:
        """Raise RuntimeError if the connection is closed, belongs to another loop or process, or if
        no event loop is running."""
        loop = asyncio.get_running_loop()
        self._connection.check_process()
        if self._loop not in (None, loop):
            raise RuntimeError("the client belongs to another event loop: create one for each loop")
        if self._connection.is_closed:
            raise RuntimeError(USED_AFTER_CLOSE)

    def submit(self, request: Request) -> AsyncCall:
        """Send a request. The caller must ``forget`` the call in the end.

        Raises RuntimeError if the connection is closed or belongs to another loop or process.
        """
        self.check_open()
        self._loop = loop = asyncio.get_running_loop()
        call = self._connection.submit(request, loop.create_future(), monotonic())
        self._advance()
        return call

    def forget(self, call: AsyncCall) -> None:
        """Drop a call. Its answer, if one arrives, is ignored."""
        self._connection.forget(call)

    # --- submitted calls ------------------------------------------------------------------------

    def start(self, work: Coroutine[Any, Any, Any]) -> CallTask:
        """Run a coroutine that awaits ``exchange`` in a task of its own."""
        task = asyncio.get_running_loop().create_task(work)
        self._tasks.add(task)
        task.add_done_callback(self._tasks.discard)
        return task

    async def exchange(self, request: Request) -> Reply:
        """Send a request when fewer than IN_FLIGHT_MAX of these are in flight, and return its
        reply. If the task is cancelled, ask the balancer to stop the work."""
        await self._places.take(request.priority)
        try:
            if self._connection.is_closed:
                return UNSENT
            call = self.submit(request)
            try:
                await call.owner
            except asyncio.CancelledError:
                self._connection.cancel(call)
                self._advance()
                raise
            return call.reply()
        finally:
            self._places.give_back()

    async def wait_for_started(self) -> None:
        """Wait until all submitted calls have ended."""
        if self._tasks:
            await asyncio.wait(self._tasks)

    async def stop_cancelled(self) -> None:
        """Let the tasks run that were cancelled just now, so that they can stop their calls."""
        if self._tasks:
            await asyncio.sleep(0)

    def close(self) -> None:
        """Close the connection. Calls that tasks still wait for end with a reply that says so."""
        if self._connection.is_closed:
            return
        self._connection.close()
        if self._connection.is_foreign or (self._loop is not None and self._loop.is_closed()):
            return  # no task can wait any more
        self._complete_futures()
        self._update_readers()
        if self._timer is not None:
            self._timer.cancel()

    def close_when_possible(self) -> None:
        """Close the connection from a finalizer, which may run in any thread and at any moment.

        Close it immediately if that is safe. Otherwise close it in the event loop's next iteration,
        or when the loop itself is closed.
        """
        loop = self._loop
        is_running = loop is not None and loop.is_running() and not self._connection.is_foreign
        if loop is None or not is_running or (_is_running_here(loop) and not self._is_advancing):
            self.close()
            return
        last_reference = _ClosesWhenCollected(self)
        with contextlib.suppress(RuntimeError):  # the loop was closed just now
            loop.call_soon_threadsafe(last_reference.drop_reference)

    # --- on the loop ----------------------------------------------------------------------------

    def _advance(self) -> None:
        self._is_advancing = True
        self._connection.advance(monotonic())
        self._complete_futures()
        self._update_readers()
        self._is_advancing = False
        if self._connection.has_news():
            self._set_timer(-math.inf)
        else:
            self._set_timer(self._connection.next_deadline())

    def _complete_futures(self) -> None:
        """Complete the futures of all calls that have ended."""
        ended = self._connection.ended
        while ended:
            if not ended[0].owner.done():  # it is done if the call was cancelled just now
                ended[0].owner.set_result(None)
            ended.popleft()

    def _update_readers(self) -> None:
        """Have the event loop watch the descriptors of the current sockets."""
        if self._loop is None or self._watched_generation == self._connection.generation:
            return
        for descriptor in self._watched:
            self._loop.remove_reader(descriptor)
        self._watched = self._connection.filenos()
        for descriptor in self._watched:
            self._loop.add_reader(descriptor, self._advance)
        self._watched_generation = self._connection.generation

    def _set_timer(self, when: float) -> None:
        # Only move the timer to an earlier time. A timer that fires too early finds nothing to do
        # and sets the next one. Moving it back after every answer would cost more.
        if self._loop is None or when >= self._timer_at:
            return
        if self._timer is not None:
            self._timer.cancel()
        self._timer_at = when
        self._timer = self._loop.call_later(max(0.0, when - monotonic()), self._on_timer)

    def _on_timer(self) -> None:
        self._timer_at = math.inf
        self._advance()


def _is_running_here(loop: asyncio.AbstractEventLoop) -> bool:
    try:
        return asyncio.get_running_loop() is loop
    except RuntimeError:
        return False
