"""The cluster of one ``Executor``: its options, its private sockets, its start and its end."""

import contextlib
import shutil
from contextlib import ExitStack
from itertools import count
from os import environ, getpid

from balancer.config.cluster import Config, from_options
from balancer.config.value_types import COUNT_MAX, DURATION_MAX_S, DURATION_MIN_S
from balancer.control.queries import NotRunning, ask
from balancer.embedded.call_runner import ADDRESS_VARIABLE
from balancer.embedded.executor_options import ExecutorOptions
from balancer.embedded.handler_names import refuse_during_import
from balancer.embedded.launcher_process import LauncherProcess, LogReader
from balancer.embedded.private_directory import new_private_path
from balancer.embedded.worker_starts import StartedWorker, WorkerStarts
from balancer.launcher.worker_environment import with_thread_limits

LONGEST_S = DURATION_MAX_S
"""The time limit where an Executor has none."""
MAX_BODY = "1023MiB"
"""Below the size at which a client closes its connection: a larger result fails its own call."""
_numbers = count(1)


class ExecutorCluster:
    """A cluster whose workers run pickled calls, so no other client can reach it."""

    def __init__(self, options: ExecutorOptions, log_reader: LogReader) -> None:
        """Start the cluster, and return at once. Raise RuntimeError in a worker that imports the
        Executor's script."""
        refuse_during_import()
        self.directory = new_private_path(f"failover-executor-{getpid()}-")
        self.socket_path = f"{self.directory}/clients"
        config = _config(f"ipc://{self.socket_path}", options)
        self._name, self._workers_max = config.name, options.workers
        self.workers = 1
        """How many workers were started."""
        address = str(self.directory / "start")
        self._launcher = LauncherProcess(
            config,
            log_reader=log_reader,
            # The launcher does not know how many workers will follow the first one.
            environment=with_thread_limits(environ, options.workers) | {ADDRESS_VARIABLE: address},
            private_directory=self.directory,
        )
        with ExitStack() as undo:
            undo.callback(self._launcher.kill)
            self.directory.mkdir(mode=0o700)
            self._starts = WorkerStarts(address, options)
            undo.callback(self._starts.close)
            self._launcher.start_cluster()
            undo.pop_all()

    def wait_for_worker(self, timeout_s: float) -> bool:
        """Wait for a worker, and return whether one is ready. Raise ClusterFailed if none can
        start."""
        return self._launcher.wait_for_worker(timeout_s)

    @property
    def can_grow(self) -> bool:
        return self.workers < self._workers_max

    def grow(self, calls: int) -> None:
        """Start more workers if there are fewer than open calls, up to the most allowed."""
        wanted = min(calls, self._workers_max)
        if wanted <= self.workers:
            return
        # While the launcher starts, it cannot be asked yet.
        with contextlib.suppress(NotRunning):
            ask(self._name, "scale", pool="executor", workers=wanted)
            self.workers = wanted

    def processes(self) -> dict[int, StartedWorker]:
        """Return the living workers by their process ids."""
        return {worker.pid: worker for worker in self._starts.workers if worker.is_alive()}

    def check(self) -> None:
        """Raise ClusterFailed if the cluster has ended."""
        if self._launcher.has_ended:
            raise self._launcher.failure()

    def stop(self) -> None:
        """End the cluster, which has no calls left."""
        self._launcher.stop()
        self._remove_sockets()

    def kill(self) -> None:
        """Kill all processes of the cluster."""
        self._launcher.kill()
        self._remove_sockets()

    def _remove_sockets(self) -> None:
        self._starts.close()
        # The launcher removes this, too, but it may have been killed.
        shutil.rmtree(self.directory, ignore_errors=True)


def _config(address: str, options: ExecutorOptions) -> Config:
    settings = {
        "name": f"executor-{getpid()}-{next(_numbers)}",
        "bind": address,
        "workers": 1,
        # The launcher prepares a successor for a worker that has run this many calls.
        "max_requests": min(options.calls_max, COUNT_MAX) if options.calls_max else "off",
        "log_format": "json",
        "startup_timeout": LONGEST_S,
        "deadline": LONGEST_S,
        "deadline_max": LONGEST_S,
        "try_timeout": min(max(options.timeout or LONGEST_S, DURATION_MIN_S), LONGEST_S - 1),
        "hang_kill_after": "1ms",
        # The Executor itself tries a call again, so that ``retries`` is kept exactly.
        "strikes": 1,
        "ejection": "off",
        # The Executor sends no more calls than its workers can begin soon, whatever their size.
        "max_body": MAX_BODY,
        "queue_limit_bytes": "1024GiB",
        "queue_limit": COUNT_MAX,
        "client_limit": COUNT_MAX,
    }
    runner = {"name": "executor", "handler": "balancer.embedded.call_runner:CallRunner"}
    return from_options([runner], settings)
