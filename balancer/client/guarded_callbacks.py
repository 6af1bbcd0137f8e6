"""A future whose callbacks cannot end the thread that sets it."""

import threading
from collections.abc import Callable
from concurrent.futures import Future
from typing import TypeVar

T = TypeVar("T")


class GuardedFuture(Future[T]):
    """A future that logs every exception of its callbacks. Python's own lets SystemExit through,
    which would end the thread that sets the other futures, too."""

    def add_done_callback(self, fn: Callable[[Future[T]], object]) -> None:
        def call_back(future: Future[T]) -> None:
            try:
                fn(future)
            except BaseException as error:
                # In the main thread, SystemExit and Ctrl-C end the program.
                if isinstance(error, Exception) or _is_main_thread():
                    raise
                raise RuntimeError(f"a callback raised {error!r}") from error  # this is logged

        super().add_done_callback(call_back)


def _is_main_thread() -> bool:
    return threading.current_thread() is threading.main_thread()
