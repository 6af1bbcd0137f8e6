"""A backend for joblib, and so for scikit-learn: its workers may crash or hang.

``import balancer.joblib_backend`` registers it for ``joblib.parallel_config(backend="balancer")``.
"""

from collections.abc import Callable, Iterable
from concurrent.futures import Future
from types import SimpleNamespace
from typing import Any

from joblib import cpu_count, register_parallel_backend
from joblib.parallel import (
    AutoBatchingMixin,
    FallbackToBackend,
    ParallelBackendBase,
    SequentialBackend,
    default_parallel_config,
)

from balancer.embedded.executor import Executor

_OPTIONS_OF_JOBLIB = {*default_parallel_config, "context"}
"""What joblib tells every backend. Its own process pools need it to share arrays."""


class BalancerBackend(AutoBatchingMixin, ParallelBackendBase):  # type: ignore[misc]
    """Runs the calls of ``joblib.Parallel`` on an ``Executor``, which has the same options.

    The workers serve all calls of a ``with joblib.parallel_config(...)`` block and end after it.
    """

    default_n_jobs = -1
    supports_retrieve_callback = True
    # AutoBatchingMixin asks this whether to print its batch sizes. The Parallel object itself would
    # form a cycle with the backend, so that the workers would not end with the block.
    parallel = SimpleNamespace(verbose=0)

    def __init__(self, **options: Any) -> None:
        super().__init__(**options)
        self._executor_options: dict[str, Any] = {}
        self._executor: Executor

    def effective_n_jobs(self, n_jobs: int | None) -> int:
        """Return the number of workers. As everywhere in joblib, -1 means one for each CPU."""
        if n_jobs == 0:
            raise ValueError("n_jobs == 0 has no meaning")
        if n_jobs is None:
            return 1
        return n_jobs if n_jobs > 0 else max(1, cpu_count() + 1 + n_jobs)

    def configure(self, n_jobs: int | None = 1, parallel: object = None, **options: Any) -> int:
        """Prepare for calls with these options, and return the number of workers."""
        workers = self.effective_n_jobs(n_jobs)
        if workers == 1:
            raise FallbackToBackend(SequentialBackend(nesting_level=self.nesting_level))
        own = {name: value for name, value in options.items() if name not in _OPTIONS_OF_JOBLIB}
        wanted = {"max_workers": workers, **self.backend_kwargs, **own}
        if wanted != self._executor_options:
            self._executor = _new_executor(**wanted)
            self._executor_options = wanted
        return workers

    def submit(
        self, func: Callable[[], Any], callback: Callable[[Future[Any]], object] | None = None
    ) -> Future[Any]:
        future = self._executor.submit(func)
        if callback is not None:
            future.add_done_callback(callback)
        return future

    def retrieve_result_callback(self, future: Future[Any]) -> Any:
        return future.result()

    def compute_batch_size(self) -> int:
        """Return how many short calls to send as one. These options count for each call."""
        options = self._executor_options
        if options.get("timeout") or options.get("max_tasks_per_child"):
            return 1
        return int(super().compute_batch_size())

    def terminate(self) -> None:
        """End one use of ``joblib.Parallel``. The workers wait for the next one."""
        self.reset_batch_stats()

    def abort_everything(self, ensure_ready: bool = True) -> None:
        """Kill the workers after an error or Ctrl-C. The next call starts others."""
        self._executor.kill_workers()
        self._executor = _new_executor(**self._executor_options)


def _new_executor(
    initializer: Callable[..., object] | None = None, initargs: Iterable[Any] = (), **options: Any
) -> Executor:
    """Return an Executor whose workers import this module before their first call. They then know
    the backend, and the import of joblib does not count toward the ``timeout`` of a call."""
    if initializer is not None and not callable(initializer):
        raise TypeError("initializer must be a callable")
    return Executor(initializer=_initialize, initargs=(initializer, *initargs), **options)


def _initialize(initializer: Callable[..., object] | None, *initargs: Any) -> None:
    if initializer is not None:
        initializer(*initargs)


register_parallel_backend("balancer", BalancerBackend)
