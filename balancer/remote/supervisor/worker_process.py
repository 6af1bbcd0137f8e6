"""Start one worker process, read its reports, and end it."""

import json
import os
import resource
import shutil
import signal
import socket
import subprocess
import sys
import tempfile
from collections.abc import Callable, Sequence
from contextlib import suppress
from time import monotonic

from balancer.net.byte_stream import ByteStream
from balancer.process.event_loop import Loop
from balancer.worker.supervisor_files import SharedDeadline

Report = dict[str, str]

_TEMPORARY_PATH_BYTES_MAX = 60
"""A longer directory leaves no room for the name of a Unix socket."""


class WorkerProcess:
    """One start of the worker, with a private directory for its sockets and its deadline."""

    def __init__(
        self, loop: Loop, command: Sequence[str], on_report: Callable[[Report], None]
    ) -> None:
        """Start the process. ``on_report`` gets each JSON line that it sends."""
        is_short = len(os.fsencode(tempfile.gettempdir())) <= _TEMPORARY_PATH_BYTES_MAX
        self.directory = tempfile.mkdtemp(prefix="worker-", dir=None if is_short else "/tmp")
        self.deadline = SharedDeadline(self.directory)
        self.aborted_at: float | None = None
        self.is_ready = False
        self._on_report = on_report
        self._received = b""
        ours, theirs = socket.socketpair()
        with theirs:
            options = [f"--launcher-fd={theirs.fileno()}", f"--launcher-pid={os.getpid()}"]
            self.process = subprocess.Popen(
                [*command, *options, f"--private-dir={self.directory}"],
                pass_fds=[theirs.fileno()],
                start_new_session=True,
            )
        ours.setblocking(False)
        self._reports = ByteStream(ours, loop.selector)
        self._reports.on_data = self._on_data

    def _on_data(self, data: bytes) -> None:
        *lines, self._received = (self._received + data).split(b"\n")
        for line in lines:
            with suppress(ValueError, TypeError):  # user code can write there, too
                self._on_report({**json.loads(line)})

    def abort(self) -> None:
        """Have the worker print its stack and end, on Linux without a core file (core(5))."""
        self.aborted_at = monotonic()
        if sys.platform == "linux":
            with suppress(OSError, ValueError):
                resource.prlimit(self.process.pid, resource.RLIMIT_CORE, (1, 1))
        self.process.send_signal(signal.SIGABRT)

    def close(self) -> None:
        """End the processes that the handler has started, and remove the directory."""
        with suppress(ProcessLookupError, PermissionError):
            os.killpg(self.process.pid, signal.SIGKILL)
        self._reports.close()
        self.deadline.close()
        shutil.rmtree(self.directory, ignore_errors=True)
