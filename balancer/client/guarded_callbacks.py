"""A future whose done-callbacks cannot end the thread that sets its result."""

from collections.abc import Callable
from concurrent.futures import Future
from threading import current_thread, main_thread


class GuardedFuture[T](Future[T]):
    """A future that logs every exception of its done-callbacks, except that SystemExit and Ctrl-C
    still end the main thread.

    Python's own future lets SystemExit through. That would end the thread that sets the result, and
    all other futures that this thread serves would never be completed.
    """

    def add_done_callback(self, fn: Callable[[Future[T]], object]) -> None:
        def call_back(future: Future[T]) -> None:
            try:
                fn(future)
            except BaseException as error:
                # In the main thread, SystemExit and Ctrl-C end the program.
                if isinstance(error, Exception) or current_thread() is main_thread():
                    raise
                # ``Future`` catches and logs an ordinary exception such as this one.
                raise RuntimeError(f"a callback raised {error!r}") from error

        super().add_done_callback(call_back)
