"""``Client.submit``: each call has a future, and a thread sets these futures.

The thread runs while there are such calls, and ends a second after the last one. Other calls of the
client then need no thread switch.
"""

import math
import threading
from collections import OrderedDict
from collections.abc import Callable
from concurrent.futures import InvalidStateError, wait
from functools import partial
from typing import Any

from balancer.client.call import (
    DEFAULT_PRIORITY,
    IN_FLIGHT_MAX,
    PRIORITIES,
    Call,
    PackedRequest,
)
from balancer.client.connection.thread_connection import SharedConnection, Waiter
from balancer.client.error_replies import UNSENT
from balancer.client.guarded_callbacks import GuardedFuture
from balancer.client.interruptible_lock import InterruptibleLock
from balancer.errors import error_for
from balancer.wire.reply import Reply


class CallFuture(GuardedFuture[Any]):
    """The future that ``Client.submit`` returns."""

    def __init__(self, stop: Callable[[], None] = lambda: None) -> None:
        """Create the future. ``stop`` is called when it is cancelled."""
        super().__init__()
        self._stop = stop

    def cancel(self) -> bool:
        """Cancel the call, even if a worker runs it. Return False if the call has ended.

        A worker that is busy with this call alone is killed and replaced. No other worker gets the
        call.
        """
        is_cancelled = super().cancel()
        if is_cancelled:
            self._stop()
        return is_cancelled

    def set_reply(self, reply: Reply) -> None:
        """Set the result or the exception, unless the future was cancelled."""
        try:
            if reply.status == 200:
                self.set_result(reply.body)
            else:
                self.set_exception(error_for(reply))
        except InvalidStateError:
            self.set_running_or_notify_cancel()  # this wakes those that wait for the future


class SubmittedCalls:
    """Sends the calls of ``Client.submit`` and completes their futures. It is thread-safe."""

    def __init__(self, connection: SharedConnection) -> None:
        self._connection = connection
        self._waiter = Waiter()
        """The thread's waiter. Each call has one of its own, with the same inbox."""
        self._open: dict[Waiter, tuple[CallFuture, object]] = {}
        """The futures that are not set yet. Each keeps its client alive, because a client that is
        garbage-collected closes its connection."""
        self._lock = InterruptibleLock()
        """Protects the following attributes."""
        self._unsent: list[OrderedDict[Waiter, PackedRequest]] = [OrderedDict() for _ in PRIORITIES]
        """For each priority, the calls that wait until fewer are in flight."""
        self._in_flight: set[Waiter] = set()
        self._has_thread = False
        self._is_idle = False
        """True while the thread waits for another call to be submitted."""

    def submit(self, request: PackedRequest, client: object) -> CallFuture:
        """Send the request as soon as fewer than IN_FLIGHT_MAX are in flight.

        Raises RuntimeError if the connection is closed or belongs to another process.
        """
        self._connection.check_open()
        waiter = Waiter(self._waiter.inbox)
        future = CallFuture(partial(self._cancel, waiter))
        self._open[waiter] = future, client
        try:
            self._lock.run(self._add, waiter, request)
        except BaseException:
            self._open.pop(waiter, None)
            raise
        return future

    def wait_for_all(self) -> None:
        """Wait until all calls have ended."""
        futures = [future for future, _ in list(self._open.values())]
        while unset := [future for future in futures if not future.done()]:
            wait(unset)
            futures = [future for future, _ in list(self._open.values())]  # others may have come

    def _cancel(self, waiter: Waiter) -> None:
        """Stop the call of a future that was cancelled."""
        if self._connection.is_foreign:
            return
        if self._lock.run(self._remove_unsent, waiter):
            self._set(waiter, UNSENT)
        else:
            self._connection.cancel(waiter)  # this ends the call, and the thread learns it

    def _set(self, waiter: Waiter, reply: Reply) -> None:
        """Give a call's future its result or exception, unless it already has one."""
        submitted = self._open.get(waiter)
        if submitted is not None:
            submitted[0].set_reply(reply)
            self._open.pop(waiter, None)

    # --- under the lock -------------------------------------------------------------------------

    def _add(self, waiter: Waiter, request: PackedRequest) -> None:
        if not self._has_thread:
            threading.Thread(target=self._run, name="submitted calls", daemon=True).start()
            self._has_thread = True
        priority = DEFAULT_PRIORITY if request.priority is None else request.priority
        self._unsent[priority][waiter] = request
        try:
            self._send_next()
        except BaseException:
            self._remove_unsent(waiter)
            raise
        if self._is_idle:
            self._waiter.inbox.put(None)

    def _send_next(self) -> None:
        """Send waiting calls, by priority, until the limit of calls in flight is reached."""
        for calls in self._unsent:
            while calls and len(self._in_flight) < IN_FLIGHT_MAX:
                waiter = next(iter(calls))
                self._connection.submit(calls[waiter], waiter)
                self._in_flight.add(waiter)
                del calls[waiter]

    def _remove_unsent(self, waiter: Waiter) -> bool:
        """Remove a call that is not sent yet. Return False if it was sent."""
        return any(calls.pop(waiter, None) is not None for calls in self._unsent)

    def _on_ended(self, waiter: Waiter) -> list[Waiter]:
        """Send waiting calls after one has ended. If the client is closed, return them instead."""
        self._in_flight.discard(waiter)
        try:
            self._send_next()
        except RuntimeError:
            unsent, self._unsent = self._unsent, [OrderedDict() for _ in PRIORITIES]
            return [waiter for calls in unsent for waiter in calls]
        return []

    def _may_end(self) -> bool:
        """Return True if the thread that completes the futures may exit, because no call is in
        flight. The next call then starts a new thread."""
        self._has_thread = bool(self._in_flight)
        return not self._has_thread

    # --- the thread -----------------------------------------------------------------------------

    def _run(self) -> None:
        while True:
            call = self._next_ended()
            if call is not None:
                self._settle(call)
            elif self._lock.run(self._may_end):
                return
            del call  # its answer may be large

    def _next_ended(self) -> Call[Waiter] | None:
        """Return the next call that has ended, or None if no call is in flight."""
        if self._in_flight:
            return self._waiter.take() or self._connection.wait(self._waiter)
        self._is_idle = True
        call = None if self._in_flight else self._waiter.sleep(math.inf)
        self._is_idle = False
        return call

    def _settle(self, call: Call[Waiter]) -> None:
        unsent = self._lock.run(self._on_ended, call.owner)
        self._set(call.owner, call.reply())
        for waiter in unsent:
            self._set(waiter, UNSENT)
