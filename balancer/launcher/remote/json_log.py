"""Write the log of ``failover-cluster worker --log-format json``, in the same format as a cluster's
log.

Only another process can capture everything that a worker prints, such as the stack of a crash. A
worker with ``--key`` already has its supervisor for that. With this log format, a worker without a
key gets a parent process, too. That parent converts the output to JSON, but does not restart the
worker.
"""

import signal
from collections.abc import Sequence
from typing import Protocol

from balancer.launcher.console import Console
from balancer.system.process import systemd
from balancer.system.process.child_process import NoProcess, Process
from balancer.system.process.event_loop import Loop
from balancer.system.process.worker_protocol import EXIT_BOOT_ERROR, STACK_SIGNAL
from balancer.system.process.worker_reports import Report, read_reports
from balancer.system.text.app_names import without_arguments
from balancer.worker.options import WorkerOptions


class WorkerLog(Protocol):
    """A log that takes a supervisor's own lines, and those that its worker prints."""

    def write(self, text: str, level: str = "info") -> None: ...

    def write_output(self, line: str) -> None: ...


class JsonLog:
    """The log of one worker and its supervisor, on stderr."""

    def __init__(self, options: WorkerOptions) -> None:
        self.name: str = options.name or without_arguments(options.handler)
        self._console = Console("json")
        self._console.release()

    def write(self, text: str, level: str = "info") -> None:
        self._console.write(self.name, text, level, worker=self.name)

    def write_output(self, line: str) -> None:
        self._console.write_output(self.name, line, worker=self.name)

    def close(self) -> None:
        self._console.close()


def run_worker(command: Sequence[str], log: JsonLog) -> int:
    """Run a worker without a key, and pass signals on to it. Return its exit code, which is
    negative for a signal."""

    def on_report(report: Report) -> None:
        match report:
            case Report("ready", fields={"endpoint": address}):
                log.write(f"worker {log.name} is ready on {address}")
                systemd.notify("READY=1")
            case Report("boot_error" | "unknown_handler", error):
                log.write(f"cannot start:\n{report.traceback or error}", "error")

    loop = Loop()
    loop.on_signal(signal.SIGTERM, lambda: process.signal(signal.SIGTERM))
    loop.on_signal(signal.SIGINT, lambda: process.signal(signal.SIGTERM))
    loop.on_signal(signal.SIGABRT, lambda: process.abort())
    try:
        process = Process(command, loop.selector, log.write_output)
    except NoProcess as error:
        log.write(f"cannot start: {error}", "error")
        return EXIT_BOOT_ERROR
    reports = read_reports(process.connection, loop.selector, on_report)
    loop.on_exit(process, reports.finish)
    while process.exit_code is None:
        loop.turn()
    return -signal.SIGABRT if process.exit_code == -STACK_SIGNAL else process.exit_code
