"""Tell each new worker of an ``Executor`` what it must know before its first call."""

import contextlib
import math
import os
import signal
import socket
import sys
import threading
import time
from multiprocessing import spawn

from balancer.embedded.call_runner import PID_BYTES, STDOUT
from balancer.embedded.executor_options import ExecutorOptions
from balancer.embedded.pickled_calls import can_import_main, dumps, dumps_for_start

_WORKER_TIMEOUT_S = 60.0
"""A worker that does not read for this long is frozen. Others may be waiting behind it."""
_LOOK_EVERY_S = 0.01


class StartedWorker:
    """A worker process, with the methods of ``multiprocessing.Process`` that programs use."""

    def __init__(self, pid: int) -> None:
        self.pid = pid

    def is_alive(self) -> bool:
        return self._send_signal(0)

    def terminate(self) -> None:
        self._send_signal(signal.SIGTERM)

    def kill(self) -> None:
        self._send_signal(signal.SIGKILL)

    def join(self, timeout: float | None = None) -> None:
        """Wait for the end of the process, at most this many seconds."""
        ends_at = math.inf if timeout is None else time.monotonic() + timeout
        while self.is_alive() and time.monotonic() < ends_at:
            time.sleep(_LOOK_EVERY_S)

    def _send_signal(self, number: int) -> bool:
        """Return False if the process has ended."""
        try:
            os.kill(self.pid, number)
        except ProcessLookupError:
            return False
        return True


class WorkerStarts:
    """Listens for new workers in a thread of its own, until it is closed."""

    def __init__(self, address: str, options: ExecutorOptions) -> None:
        self._options = options
        self._main = spawn.get_preparation_data("executor")
        if not can_import_main():
            self._main.pop("init_main_from_path", None)
        self.workers: list[StartedWorker] = []
        """All that have started, and may have died since."""
        self._listener = socket.socket(socket.AF_UNIX)
        self._listener.bind(address)
        self._listener.listen(128)
        threading.Thread(target=self._serve, name="executor-starts", daemon=True).start()

    def close(self) -> None:
        with contextlib.suppress(OSError):
            self._listener.shutdown(socket.SHUT_RDWR)  # this ends accept(), close() would not

    def _serve(self) -> None:
        with self._listener:
            while True:
                try:
                    connection, _ = self._listener.accept()
                except OSError:
                    return
                # A worker may die at any moment. The launcher then starts another one.
                with connection, contextlib.suppress(OSError):
                    connection.settimeout(_WORKER_TIMEOUT_S)
                    self._greet(connection)

    def _greet(self, worker: socket.socket) -> None:
        pid = int.from_bytes(worker.recv(PID_BYTES, socket.MSG_WAITALL), "little")
        self.workers = [*filter(StartedWorker.is_alive, self.workers), StartedWorker(pid)]
        try:
            initializer = dumps_for_start((self._options.initializer, self._options.initargs))
            start = dumps_for_start((self._main, self._options.calls_max, initializer))
        except Exception as error:
            start = dumps(RuntimeError(f"initializer or initargs cannot be pickled: {error!r}"))
        if sys.__stdout__ is None:
            # This process was started without a stdout, so the descriptor may be any file.
            worker.sendall(b".")
        else:
            socket.send_fds(worker, [b"."], [STDOUT])
        worker.sendall(start)
