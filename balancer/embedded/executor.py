"""``Executor``: a ``concurrent.futures.Executor`` whose workers may crash or hang."""

import atexit
import sys
import weakref
from collections.abc import Callable, Iterable, Iterator, Mapping
from concurrent import futures
from functools import partial
from itertools import islice
from multiprocessing import get_context
from multiprocessing.context import BaseContext
from threading import TIMEOUT_MAX
from types import TracebackType
from typing import TYPE_CHECKING, Any, Never, ParamSpec, TypeVar

from balancer.client.guarded_callbacks import GuardedFuture
from balancer.config.worker_count import usable_cpus
from balancer.embedded.executor_errors import CallTimedOut, WorkerDied
from balancer.embedded.executor_options import ExecutorOptions
from balancer.embedded.waiting_calls import WaitingCall
from balancer.embedded.worker_starts import StartedWorker

if TYPE_CHECKING:
    from balancer.embedded.executor_thread import ExecutorThread

__all__ = ["CallTimedOut", "Executor", "WorkerDied"]

P = ParamSpec("P")
T = TypeVar("T")


class Executor(futures.Executor):
    """Runs functions in worker processes, like ``ProcessPoolExecutor``.

    A crash fails only the call that crashed, with ``WorkerDied``. Other calls go on, and a new
    process replaces the dead one.
    """

    def __init__(
        self,
        max_workers: int | None = None,
        mp_context: BaseContext | None = None,
        initializer: Callable[..., object] | None = None,
        initargs: tuple[Any, ...] = (),
        *,
        max_tasks_per_child: int | None = None,
        retries: int = 0,
        timeout: float | None = None,
        **unknown: Never,
    ) -> None:
        """Take the arguments of ``ProcessPoolExecutor``, and two more. Workers start when
        there are more open calls than workers.

        - ``retries``: how often a call is run again after its worker died or hung. Set it only for
          functions that may run twice.
        - ``timeout``: seconds that a call may run. Its worker is then killed, and the call fails
          with ``CallTimedOut``.
        - ``mp_context`` has no effect: workers are new processes, as with ``spawn``.
        """
        # Each new worker imports the user's script, and with it this module. It needs neither.
        from balancer.client.calls import checked_seconds
        from balancer.embedded.executor_thread import ExecutorThread

        if unknown:
            known = "max_workers, initializer, initargs, max_tasks_per_child, retries and timeout"
            raise TypeError(f"an Executor has no argument {min(unknown)!r}; it takes {known}")
        _check(max_workers, mp_context, initializer, max_tasks_per_child)
        if not isinstance(retries, int) or retries < 0:
            raise ValueError("retries must be a whole number, 0 or more")
        if timeout is not None:
            timeout = checked_seconds("timeout", timeout)
        # Other libraries, such as Dask, read these names.
        self._max_workers = max_workers or usable_cpus()
        self._mp_context = get_context("spawn")
        options = ExecutorOptions(
            workers=self._max_workers,
            initializer=initializer,
            initargs=initargs,
            calls_max=max_tasks_per_child,
            retries=retries,
            timeout=timeout,
        )
        self._thread = ExecutorThread(options)
        _threads.add(self._thread)
        # An Executor that is dropped without shutdown() still runs all its calls.
        weakref.finalize(self, self._thread.stop).atexit = False

    @property
    def _broken(self) -> BaseException | None:
        """Why the Executor takes no calls any more, under the name that ProcessPoolExecutor has for
        it."""
        return self._thread.calls.failure

    @property
    def _processes(self) -> Mapping[int, StartedWorker]:
        """The worker processes, under the name that ProcessPoolExecutor has for them. Some programs
        kill them."""
        return self._thread.processes()

    def submit(self, fn: Callable[P, T], /, *args: P.args, **kwargs: P.kwargs) -> futures.Future[T]:
        future: futures.Future[T] = GuardedFuture()
        self._thread.submit(WaitingCall(future, fn, args, kwargs))
        return future

    def map(
        self,
        fn: Callable[..., T],
        *iterables: Iterable[Any],
        timeout: float | None = None,
        chunksize: int = 1,
        **options: Any,
    ) -> Iterator[T]:
        """Return an iterator of the results, in order. With ``chunksize``, a worker gets this many
        items at once, which is faster for short calls."""
        if chunksize < 1:
            raise ValueError("chunksize must be >= 1.")
        if timeout is not None and timeout > TIMEOUT_MAX:
            timeout = None  # forever, which Python's own futures refuse
        if chunksize == 1:
            return super().map(fn, *iterables, timeout=timeout, **options)
        items = zip(*iterables, strict=False)
        chunks = iter(lambda: tuple(islice(items, chunksize)), ())
        results = super().map(partial(_run_chunk, fn), chunks, timeout=timeout, **options)
        return _one_by_one(results)

    def shutdown(self, wait: bool = True, *, cancel_futures: bool = False) -> None:
        self._thread.stop(cancel=cancel_futures)
        if wait:
            self._thread.wait()

    def kill_workers(self) -> None:
        """Kill the workers, whatever they do, and accept no further calls. ProcessPoolExecutor has
        this since Python 3.14."""
        self._thread.kill()

    terminate_workers = kill_workers

    def __exit__(
        self,
        kind: type[BaseException] | None,
        error: BaseException | None,
        traceback: TracebackType | None,
    ) -> None:
        if kind is not None and issubclass(kind, KeyboardInterrupt):
            self.kill_workers()  # after Ctrl-C the calls that are left need no result
        self.shutdown()


def _check(
    max_workers: int | None,
    mp_context: BaseContext | None,
    initializer: Callable[..., object] | None,
    max_tasks_per_child: int | None,
) -> None:
    """Raise the errors of ProcessPoolExecutor."""
    if max_workers is not None and max_workers <= 0:
        raise ValueError("max_workers must be greater than 0")
    if initializer is not None and not callable(initializer):
        raise TypeError("initializer must be a callable")
    if max_tasks_per_child is None:
        return
    if not isinstance(max_tasks_per_child, int):
        raise TypeError("max_tasks_per_child must be an integer")
    if max_tasks_per_child <= 0:
        raise ValueError("max_tasks_per_child must be >= 1")
    if mp_context is not None and mp_context.get_start_method() == "fork":
        raise ValueError("max_tasks_per_child is incompatible with the 'fork' start method")


def _run_chunk(fn: Callable[..., T], chunk: Iterable[tuple[Any, ...]]) -> list[T]:
    return [fn(*args) for args in chunk]


def _one_by_one(chunks: Iterator[list[T]]) -> Iterator[T]:
    for chunk in chunks:
        chunk.reverse()
        while chunk:
            yield chunk.pop()  # so that this iterator keeps no result alive


_threads: "weakref.WeakSet[ExecutorThread]" = weakref.WeakSet()


@atexit.register
def _finish_all() -> None:
    """Run the calls that are still open when the program ends, but not after Ctrl-C."""
    threads = list(_threads)
    is_interrupted = getattr(sys, "last_type", None) is KeyboardInterrupt
    for thread in threads:
        if is_interrupted:
            thread.kill()
        else:
            thread.stop()
    for thread in threads:
        thread.wait()
