"""Run ``failover-cluster worker -w N``: N supervisors, each with its own port and worker.

Each supervisor is a separate process, because it copies all the traffic of its worker. Their common
parent passes signals on to them, reports their combined state to systemd, and is the only process
that writes the log. If several processes wrote to one pipe, their long lines would be mixed.
"""

import json
import os
import signal
import sys
import threading
from collections.abc import Sequence
from contextlib import suppress
from copy import copy
from functools import partial
from time import monotonic

from balancer.launcher.console import Console
from balancer.system.process import parent_death, systemd
from balancer.system.process.child_process import LineReader, NoProcess, Process, python
from balancer.system.process.doubled_signal import DOUBLED_ADVICE, DoubledSignal
from balancer.system.process.event_loop import Loop
from balancer.system.process.project_directory import DeploySymlink, WorkingDirectory
from balancer.system.process.restart_policy import RestartPolicy, describe_delay
from balancer.system.process.worker_protocol import EXIT_BOOT_ERROR, JOURNAL_VARIABLE
from balancer.system.text.app_names import without_arguments
from balancer.worker.options import WorkerOptions


class ParentLink:
    """The log of a supervisor that is one of several. It sends JSON lines to their common
    parent.
    """

    def __init__(self) -> None:
        """Open the socket to the parent, and arrange for this process to die when the parent
        does.
        """
        self._socket = parent_death.attach_to_launcher()
        self._lock = threading.Lock()
        parent_death.watch(self._socket.fileno())

    def write(self, text: str, level: str = "info") -> None:
        self.send("log", text, level)

    def write_output(self, line: str) -> None:
        self.send("output", line)

    def send(self, *message: str) -> None:
        with self._lock, suppress(OSError):
            self._socket.sendall(f"{json.dumps(message)}\n".encode())


class SeveralWorkers:
    """Keeps one supervisor running for each port. If a supervisor ends before its worker was ever
    ready, all supervisors are stopped.
    """

    def __init__(self, options: WorkerOptions, command: Sequence[str]) -> None:
        self._options = options
        self._command = command
        self._console = Console(options.log_format)
        self._name = options.name or without_arguments(options.handler)
        self._project = WorkingDirectory()
        self._symlink = DeploySymlink()
        self._loop = Loop()
        self._doubled = DoubledSignal()
        self._never_ready = set(range(1, options.count + 1))
        self._ready_at: dict[int, float] = {}
        self._policies = {number: RestartPolicy() for number in self._never_ready}
        self._exit_code: int | None = None
        """The exit code of this process. It is None until the shutdown begins."""

    def run(self) -> int:
        """Run the supervisors until a signal or a failed first start stops them. Return the exit
        code when all of them have ended.
        """
        self._loop.on_signal(signal.SIGTERM, self._stop)
        self._loop.on_signal(signal.SIGINT, self._interrupt)
        self._loop.on_signal(signal.SIGABRT, partial(self._signal_all, signal.SIGABRT))
        # under nohup, keep ignoring SIGHUP
        if signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:
            self._loop.on_signal(signal.SIGHUP, self._stop)
        self._console.release()
        for number in sorted(self._never_ready):
            self._start(number)
        while self._exit_code is None or self._loop.children:
            self._loop.turn()
        self._console.close()
        return self._exit_code

    def _start(self, number: int) -> None:
        if self._exit_code is not None:
            return
        name, address = f"{self._name}-{number}", self._options.bind
        host, _, port = address.rpartition(":")
        if port != "*" and int(port):  # with the port * or 0, each worker takes a free port
            address = f"{host}:{int(port) + number - 1}"
        options = copy(self._options)
        options.name, options.bind, options.has_siblings = name, address, True
        # A worker names its tracing spans after --name, or else after --bind, so each worker gets
        # its own value. The flag is appended, which overrides the same flag earlier in the command.
        flags = [f"--name={name}" if self._options.name else f"--bind={address}"]
        worker = [*self._command, *flags]
        environment = os.environ | {"WORKER_NUMBER": str(number), "NOTIFY_SOCKET": ""}
        environment |= {JOURNAL_VARIABLE: "1"} if systemd.is_journal() else {}
        directory, executable = self._symlink.target() or (self._project.path, None)
        try:
            process = Process(
                [*python("balancer.launcher.remote", executable), options.to_json(), *worker],
                self._loop.selector,
                partial(self._console.write_output, name, worker=name),
                environment=environment,
                directory=directory,
            )
        except NoProcess as error:
            self._on_end(number, EXIT_BOOT_ERROR, f"cannot start: {error}")
            return
        on_message = partial(self._on_message, number)
        messages = LineReader(process.connection, self._loop.selector, on_message, sys.maxsize)

        def on_exit() -> None:
            messages.finish()
            self._on_end(number, process.exit_code or 0, str(process.exit_cause))

        self._loop.on_exit(process, on_exit)

    def _on_message(self, number: int, line: bytes) -> None:
        name = f"{self._name}-{number}"
        match json.loads(line):
            case ["log", text, level]:
                self._console.write(name, text, level, worker=name)
            case ["output", text]:
                self._console.write_output(name, text, worker=name)
            case ["ready"]:
                is_last = self._never_ready == {number}
                self._never_ready.discard(number)
                self._ready_at[number] = monotonic()
                if is_last and self._exit_code is None:
                    self._console.write(self._name, f"all {self._options.count} workers are ready")
                    systemd.notify("READY=1")

    def _on_end(self, number: int, code: int, what: str) -> None:
        if self._exit_code is not None:
            return
        text = f"the supervisor of worker {self._name}-{number} {what}"
        if number in self._never_ready:
            self._console.write(self._name, f"{text}; all workers stop", "error")
            self._stop(code if code > 0 else EXIT_BOOT_ERROR)
        else:
            now, ready_at = monotonic(), self._ready_at.pop(number, None)
            delay_s = self._policies[number].delay_s(now, now - ready_at if ready_at else None)
            text += f"; restarting {describe_delay(delay_s)}"
            self._console.write(self._name, text, "warning")
            self._loop.after(delay_s, partial(self._start, number))

    def _stop(self, exit_code: int = 0) -> None:
        """Let each worker answer its current request and end."""
        if self._exit_code is None:
            self._exit_code = exit_code
            systemd.notify("STOPPING=1")
            self._signal_all(signal.SIGTERM)

    def _interrupt(self) -> None:
        """Handle Ctrl-C: the first one stops the workers gracefully, and a second one kills
        them.
        """
        if self._doubled.record(monotonic()):
            self._console.write(self._name, DOUBLED_ADVICE, "warning")
        if self._exit_code is not None:
            self._signal_all(signal.SIGINT)
        self._stop()

    def _signal_all(self, signal_number: int) -> None:
        for process in self._loop.children:
            process.signal(signal_number)
