"""One worker process that an agent has started. It ends with the Dask worker."""

import math
import os
import selectors
import tempfile
import time
from collections.abc import Callable, Sequence
from pathlib import Path

from balancer.control.channel import Message
from balancer.launcher.workers.worker_arguments import STOP_SIGNAL
from balancer.process.child_process import ABORT_GRACE_S, Process, python
from balancer.process.worker_reports import Report, ReportReader


class AgentProcess:
    """Pass the worker's own reports to ``report``, and the events ``output`` and ``exited``."""

    def __init__(
        self,
        command: Message,
        folder: Path,
        listening: Sequence[str],
        selector: selectors.BaseSelector,
        report: Callable[[Message], None],
    ) -> None:
        """Start the process in the folder with its code. Raise NoProcess if the system refuses."""
        arguments = [*command["arguments"], *listening, f"--stop-signal={int(STOP_SIGNAL)}"]
        arguments += [f"--import-path={folder / one}" for one in command["import_path"]]
        # A killed worker cannot remove its sockets. Their paths would be too long in Dask's folder.
        self._temporary = tempfile.TemporaryDirectory(prefix="fc-", ignore_cleanup_errors=True)
        self._process = Process(
            [*python("balancer.worker"), *arguments],
            selector,
            lambda line: report({"event": "output", "text": line}),
            environment={**os.environ, "TMPDIR": self._temporary.name, **command["variables"]},
            directory=str(folder),
        )
        self._reports = ReportReader(self._process.connection, selector, self._on_report)
        self._report = report
        self._stop_grace_s = command["stop_grace_s"]
        self._kill_at = math.inf
        self._reason = ""

    def stop(self) -> None:
        """Let the worker close its handler and end."""
        self._process.signal(STOP_SIGNAL)
        self._kill_at = min(self._kill_at, time.monotonic() + self._stop_grace_s)

    def abort(self, reason: str) -> None:
        """Have the worker print its stack and end."""
        self._reason = reason
        self._process.abort()
        self._kill_at = time.monotonic() + ABORT_GRACE_S

    def kill(self, reason: str) -> None:
        self._reason = reason
        self._process.kill_group()

    def poll(self) -> bool:
        """Report what has happened. Return False once the process has ended."""
        if time.monotonic() >= self._kill_at:
            self._process.kill_group()
        has_ended = self._process.reap()
        if has_ended:
            self._reports.finish()
            self._temporary.cleanup()
            self._report({"event": "exited", "cause": self._reason or self._process.exit_cause})
        return not has_ended

    def _on_report(self, report: Report | None) -> None:
        if report is not None:
            self._report({**report, "pid": self._process.pid})
