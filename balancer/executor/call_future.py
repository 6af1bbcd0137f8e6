"""The future of an ``Executor``'s call, which can be cancelled or killed."""

from typing import Any

from balancer.client.guarded_callbacks import GuardedFuture
from balancer.executor.errors import CallTimedOut, WorkerDied

POLLS_MAX = 3
"""How many times ``result(timeout)`` raises CallTimedOut before it raises WorkerDied instead."""


class CallFuture[T](GuardedFuture[T]):
    """The ``concurrent.futures.Future`` that an ``Executor`` returns for a call. The call can be
    cancelled until a worker begins it, and killed after that."""

    _manager: Any
    _polls = 0

    def cancel(self) -> bool:
        """Cancel the call unless it has begun. Return True if it is cancelled."""
        if self._manager.withdraw(self):
            try:
                super().cancel()
            finally:
                self.set_running_or_notify_cancel()
        return self.cancelled()

    def kill(self) -> bool:
        """Stop the call, even if it is running. A call that has not begun is cancelled. If the call
        is running, its worker is killed, and the call fails with ``WorkerDied``. Return False if
        the call has already ended with a result or an exception."""
        return self.cancel() or bool(self._manager.kill_call(self))

    def result(self, timeout: float | None = None) -> T:
        """Wait for the call to end, and return its result or raise its exception.

        ``timeout`` is the longest wait, in seconds. If it passes, this raises TimeoutError, and the
        call keeps running.
        """
        try:
            return super().result(timeout)
        except CallTimedOut as error:
            # CallTimedOut is a TimeoutError, which ``result(timeout)`` also raises if the call is
            # not done yet. A program that polls until that error stops would loop for ever. So
            # after POLLS_MAX polls, raise an error that is no TimeoutError.
            self._polls += timeout is not None
            if timeout is None or self._polls <= POLLS_MAX:
                raise
            raise WorkerDied(*error.args) from error
        finally:
            del self  # the traceback of the exception would form a cycle with this future
