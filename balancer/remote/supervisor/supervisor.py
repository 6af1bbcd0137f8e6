"""Supervise a remote worker's process: kill it if it hangs or freezes, and restart it.

The balancer orders the kill when it would kill a local worker. If the pool has no other worker,
requests wait for the restart, for up to ``startup_timeout``.

A balancer that has ended or is cut off gives no order, and neither do releases without kill orders.
So the supervisor also has limits of its own:

- 1 s after the deadline of the request, or after the time of a web application. After the first
  part of an application's response, the limit is at least 30 s.
- ``try_timeout`` plus ``hang_kill_after`` plus 1 s, if that is earlier. This applies without
  ``overtime``, or if the call has its own ``try_timeout``.
- The limit of a task. The attempt ends as ``died``, or with ``probe = true`` as ``timeout``.

A handler unwinds if the order says so, or if the balancer has sent the limit as the request's last.
"""

import json
import math
import os
import shutil
import signal
import sys
import tempfile
from collections import deque
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import partial
from time import monotonic
from types import SimpleNamespace
from typing import NamedTuple

from balancer.containment.containment import NO_MEMORY_LIMIT, Containment
from balancer.containment.handover import UNWIND_SIGNAL, new_handover, take_handover
from balancer.containment.leftovers import CLEAR_INTERVAL_S
from balancer.process import parent_death, systemd
from balancer.process.child_process import NoProcess, Process, python
from balancer.process.event_loop import Loop
from balancer.process.restart_policy import RestartPolicy, describe_delay
from balancer.process.worker_reports import Report, read_reports
from balancer.process.working_directory import WorkingDirectory
from balancer.remote.supervisor.json_log import WorkerLog
from balancer.text.app_names import without_arguments
from balancer.wire.supervisor_messages import Order
from balancer.wire.zmtp.curve_handshake import GREETING
from balancer.wire.zmtp.kill_order import MEMORY_NOTICE, STOP_NOTICE, supervisor_greeting
from balancer.worker.lifetime.exit_codes import EXIT_BOOT_ERROR
from balancer.worker.lifetime.remote_supervisor_files import SharedRequest, has_sockets, socket_path

CHECK_INTERVAL_S = 0.1
FROZEN_CHECKS_MAX = 50
"""A worker that is found stopped this many times in a row is killed. Checks are counted, not
seconds, so that a pause of the whole machine counts as one."""
FAILED_START_EXIT_TIMEOUT_S = 5.0
TEST_EXIT_TIMEOUT_S = 1.0
KILL_ORDERS_MAX = 256
"""The latest orders are kept, because one may arrive before its request does."""
_TEMPORARY_PATH_BYTES_MAX = 60
"""A longer directory leaves no room for the name of a Unix socket."""


class KillOrder(NamedTuple):
    """A balancer's order to kill the worker if it runs a request of the link with this token."""

    token: bytes
    may_unwind: bool


class KeyedWorker:
    """One process of a remote worker, with a private directory for its sockets and deadline
    file."""

    def __init__(
        self,
        loop: Loop,
        command: Sequence[str],
        project: str,
        on_report: Callable[[Report], None],
        on_output: Callable[[str], None] | None,
    ) -> None:
        """Start the worker in the directory ``project``. Without ``on_output`` it prints on the
        supervisor's terminal. Raise NoProcess or OSError on failure."""
        tempfile.tempdir = None  # choose again: the directory of the last start may be gone
        is_short = len(os.fsencode(tempfile.gettempdir())) <= _TEMPORARY_PATH_BYTES_MAX
        self.directory = tempfile.mkdtemp(prefix="worker-", dir=None if is_short else "/tmp")
        self.request = SharedRequest(self.directory)
        self.ready_at: float | None = None
        self.error = ""
        """Why it has not started, as it has reported that."""
        self.is_unreachable = False
        self.kill_order: KillOrder | None = None
        """The order that has come while it ran a request of that link."""
        self.order: Order | None = None
        """The latest order that it has passed on."""
        self.last_bytes = b""
        """What its connections get when it has closed them."""
        self.frozen_checks = 0
        self.held_request = False
        """True if the process has ended in the middle of a request."""
        self._loop = loop
        self._pass_on = on_report
        self._write_output = on_output or log
        # On Dask the agent has chosen the handover, so that it can clean up if it kills us.
        handover = take_handover() or new_handover(os.environ)
        self.containment = Containment(loop, handover, self._write_output)
        try:
            self.process = Process(
                [*command, f"--private-dir={self.directory}"],
                loop.selector,
                on_output,
                environment=os.environ | self.containment.variables,
                directory=project,
                on_stack=self.containment.on_stack_line,
            )
        except NoProcess:
            self._remove_directory()
            raise
        self._reports = read_reports(self.process.connection, loop.selector, self._on_report)

    def on_failed_start(self, error: str) -> None:
        """Keep the reported error, and kill the process if it does not end, as with a thread."""
        self.error = error
        self._loop.after(FAILED_START_EXIT_TIMEOUT_S, self.containment.kill)

    def close(self) -> None:
        """Read the last reports of a process that has ended, log its stack if it was asked for
        that, and remove its directory."""
        for line in self.containment.stack:
            self._write_output(line)
        self._reports.finish()
        self.held_request = self.request.deadline < math.inf
        self._remove_directory()

    def _remove_directory(self) -> None:
        self.request.close()
        shutil.rmtree(self.directory, ignore_errors=True)

    def _on_report(self, report: Report | None) -> None:
        if report is not None:
            if report["event"] == "ready":
                self.ready_at = monotonic()
            self._pass_on(report)


class Supervisor:
    """Keep one worker process running, with backoff. ``exit_code`` is set after a stop, or if the
    first process never became ready."""

    def __init__(
        self,
        options: SimpleNamespace,
        command: Sequence[str],
        address: str,
        json_log: WorkerLog | None,
    ) -> None:
        """Prepare to run ``command`` for the worker with these options, at the tcp ``address``."""
        self.exit_code: int | None = None
        self.loop = Loop()
        self.on_first_ready: Callable[[], None] = partial(systemd.notify, "READY=1")
        self._log = log if json_log is None else json_log.write
        self._on_output = None if json_log is None else json_log.write_output
        self._options = options
        self._command = command
        self._name = options.name or without_arguments(options.handler)
        self._address = address
        self._worker: KeyedWorker | None = None
        self._test: KeyedWorker | None = None
        """The process that tests the import."""
        self._project = WorkingDirectory()
        self._was_ready = self._is_stopping = False
        self._kill_orders = deque[KillOrder](maxlen=KILL_ORDERS_MAX)
        self._policy = RestartPolicy()
        self._startup_timeout_s = 0.0
        """That of the pool, once a balancer has sent it."""
        if options.memory_limit and NO_MEMORY_LIMIT:
            self._log(NO_MEMORY_LIMIT, "warning")

    def attach(self) -> None:
        """Handle signals from now on, and announce the address. Call this before ``start``."""
        self.loop.on_signal(signal.SIGTERM, self._stop)
        self.loop.on_signal(signal.SIGINT, self._interrupt)
        self.loop.on_signal(signal.SIGABRT, self._abort)
        if signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:  # nohup ignores it
            self.loop.on_signal(signal.SIGHUP, self._stop)
        self._log(f"worker {self._name} listens on {self._address}")

    def start(self) -> None:
        if self._is_stopping:
            return
        try:
            self._worker = self._spawn(self._command, self._on_report)
        except (NoProcess, OSError) as error:
            self._restart_or_end(EXIT_BOOT_ERROR, f"cannot start: {error}", None)
        else:
            containment = self._worker.containment
            containment.attach(self._worker.process, partial(self._on_exit, self._worker))
            containment.limit_memory(self._options.memory_limit, self._on_over_memory)
            self._watch(self._worker)
            if self._startup_timeout_s:
                self.loop.after(self._startup_timeout_s, partial(self._end_if_late, self._worker))

    def _end_if_late(self, worker: KeyedWorker) -> None:
        if worker is self._worker and worker.ready_at is None:
            self._log(f"worker {self._name} is not ready within startup_timeout", "warning")
            worker.containment.kill()

    def _spawn(self, command: Sequence[str], on_report: Callable[[Report], None]) -> KeyedWorker:
        if self._project.follow():
            self._log(f"{self._project.path} was replaced: new processes start there")
        return KeyedWorker(
            self.loop, command, self._project.current_path, on_report, self._on_output
        )

    def greeting(self) -> bytes:
        is_ready = self._worker is not None and self._worker.ready_at is not None
        return supervisor_greeting(cannot_start=self._policy.failed_starts > 0 and not is_ready)

    def watch_end(self) -> Callable[[], bytes]:
        """Return a function that tells a connection how the present worker has ended."""
        worker = self._worker
        return lambda: b"" if worker is None else worker.last_bytes

    def paths(self, secrets: Sequence[bytes]) -> list[str]:
        """Return the worker's Unix socket path for each secret of the key file, once it is
        ready."""
        if self._worker is None or self._worker.ready_at is None or self._is_stopping:
            return []
        self._restart_if_unreachable(self._worker)
        return [socket_path(self._worker.directory, secret) for secret in secrets]

    def _restart_if_unreachable(self, worker: KeyedWorker) -> None:
        """Restart a worker whose sockets were removed, after its request. Open connections do not
        need them, so this waits until a new one does."""
        if not worker.is_unreachable and not has_sockets(worker.directory):
            worker.is_unreachable = True
            what = f"has lost its sockets in {worker.directory}"
            self._log(f"worker {self._name} {what}: restarting it", "warning")
            worker.containment.stop(self._options.stop_signal)

    def on_kill_order(self, token: bytes, may_unwind: bool) -> None:
        """Have the worker killed if it runs a request of the link with this token. Thread-safe."""
        order = KillOrder(token, may_unwind)
        self._kill_orders.append(order)
        # A worker with lanes may accept the balancer's next link before the next check, and no
        # longer shows this token then.
        with suppress(ValueError):  # the worker has just ended, and its shared memory is closed
            if (worker := self._worker) and worker.request.sender == token:
                worker.kill_order = order

    def _on_over_memory(self, reason: str) -> None:
        assert self._worker is not None
        self._worker.last_bytes = MEMORY_NOTICE
        self._log(f"worker {self._name} is killed: {reason}; its stack:", "warning")

    def _stop(self) -> None:
        """Let the worker answer its current request and end."""
        self._is_stopping = True
        systemd.notify("STOPPING=1")
        if self._worker is None:
            self.exit_code = 0
        else:
            self._worker.containment.stop(signal.SIGTERM)
            self._log(f"worker {self._name} stops")

    def _interrupt(self) -> None:
        """Handle Ctrl-C: stop the worker, or kill it at the second one."""
        if self._is_stopping and self._worker is not None:
            self._worker.containment.kill()
        self._stop()

    def _abort(self, *, may_unwind: bool = False) -> None:
        if self._worker is not None:
            self._worker.containment.end(may_unwind=may_unwind)

    def _on_report(self, report: Report) -> None:
        assert self._worker is not None
        match report:
            case {"event": "ready"}:
                if not self._was_ready:
                    self.on_first_ready()
                self._was_ready = True
                self._log(f"worker {self._name} is ready on {self._address}")
            case {"event": "order", "order": text}:
                self._follow_order(self._worker, Order(**json.loads(text)))
            case {"event": "worn", "stops": _}:
                self._worker.last_bytes = STOP_NOTICE
            case {"traceback": text}:
                self._worker.on_failed_start(text)
            case {"error": text}:
                self._worker.on_failed_start(f"error: {text}")

    def _follow_order(self, worker: KeyedWorker, order: Order) -> None:
        before, worker.order = worker.order or Order(), order
        self._startup_timeout_s = order.test_timeout_s or self._startup_timeout_s
        if order.must_restart:
            self._log(f"worker {self._name} restarts, as the cluster has asked")
            worker.containment.stop(self._options.stop_signal)
            self.loop.after(self._options.stop_grace, worker.containment.kill)
            return
        if order.memory_limit_bytes != before.memory_limit_bytes and not worker.process.exit_cause:
            limits = filter(None, (order.memory_limit_bytes, self._options.memory_limit))
            worker.containment.limit_memory(min(limits, default=None), self._on_over_memory)
        if order.test != before.test and self._test is not None:
            self._test.containment.kill()
        if order.test not in ("", before.test):
            self._test_import(worker, order.test, order.test_timeout_s)

    def _test_import(self, worker: KeyedWorker, name: str, timeout_s: float) -> None:
        """Import the handler in another process. The worker tells the balancer the result."""
        options, errors, ends_at = self._options, list[str](), monotonic() + timeout_s

        def on_report(report: Report) -> None:
            errors.append(report.get("error", ""))
            if errors[-1]:
                self._log(
                    f"the new code cannot start: {report.get('traceback', errors[-1])}", "error"
                )
            self.loop.after(TEST_EXIT_TIMEOUT_S, test.containment.kill)

        def on_exit() -> None:
            test.close()
            if worker is self._worker and worker.order and worker.order.test == name:
                late = f"not imported within startup_timeout ({timeout_s:g} s)"
                errors.append(
                    late if monotonic() >= ends_at else f"its import {test.process.exit_cause}"
                )
                worker.request.test_result = f"{name} {errors[0]}"

        command = [*python("balancer.worker", self._command[0]), options.handler, "--check"]
        command += [f"--concurrency={options.concurrency}", *["--app"] * options.app]
        try:
            test = self._test = self._spawn(command, on_report)
        except (NoProcess, OSError) as error:
            worker.request.test_result = f"{name} {error}"
        else:
            test.containment.attach(test.process, on_exit)
            self.loop.after(timeout_s, test.containment.kill)

    def _watch(self, worker: KeyedWorker) -> None:
        if worker.process.exit_code is not None:
            return
        worker.frozen_checks = worker.frozen_checks + 1 if worker.process.is_frozen else 0
        if worker.frozen_checks == FROZEN_CHECKS_MAX:
            self._log(f"worker {self._name} is frozen: killing it", "warning")
            worker.containment.kill()
        if not worker.containment.is_ending:
            self._end_if_given_up(worker)
        self.loop.after(CHECK_INTERVAL_S, lambda: self._watch(worker))

    def _end_if_given_up(self, worker: KeyedWorker) -> None:
        sender = worker.request.sender
        orders = self._kill_orders.copy()  # other threads add to it
        order = worker.kill_order or next((one for one in orders if one.token == sender), None)
        if order is not None:
            why = "is busy with a request that the cluster has given up"
        elif monotonic() > worker.request.deadline:
            why = "hangs: the time of its request is over"
        else:
            return
        self._log(f"worker {self._name} {why}; its stack:", "warning")
        if order is None:
            self._abort(may_unwind=worker.request.may_unwind)
        else:
            # Since the order came, the worker may have begun a request of another link. That one
            # may run again, so its ``finally`` must not delete its input.
            self._abort(may_unwind=order.may_unwind and order.token == sender)

    def _on_exit(self, worker: KeyedWorker) -> None:
        if not worker.containment.clear():
            self.loop.after(CLEAR_INTERVAL_S, partial(self._on_exit, worker))
            return
        worker.close()
        if self._test is not None:
            self._test.containment.kill()
        self._worker, code = None, worker.process.exit_code or 0
        self._restart_or_end(code, str(worker.process.exit_cause), worker)

    def _restart_or_end(self, code: int, what: str, worker: KeyedWorker | None) -> None:
        text = f"worker {self._name} {what}"
        if worker is not None and worker.error:
            text = f"{worker.error}\n{text}"
        if self._is_stopping:
            self.exit_code = 0
        elif worker is not None and worker.order and worker.order.must_restart:
            self._policy = RestartPolicy()
            self.start()
        elif not self._was_ready:
            self._log(text, "error")
            self.exit_code = code if code > 0 else EXIT_BOOT_ERROR
        else:
            now = monotonic()
            delay_s = self._policy.delay_s(
                now,
                now - worker.ready_at if worker and worker.ready_at else None,
                held_request=worker is not None and worker.held_request,
            )
            if self._policy.must_log:
                next_step = f"restarting {describe_delay(delay_s)}{self._policy.log_note}"
                self._log(f"{text}; {next_step}", "warning")
            self.loop.after(delay_s, self.start)


class LaunchedSupervisor(Supervisor):
    """The process that accepts the connections for one worker on Dask. It restarts nothing.

    It forwards signals from the Dask agent to the worker, and the worker's reports to the agent.
    When the worker exits, it exits with the same status. A negative ``exit_code`` is a signal.
    """

    def attach(self) -> None:
        """Forward signals to the worker from now on, and die with the parent process on Dask."""
        if self._options.launcher_pid is not None:
            parent_death.die_with_parent(self._options.launcher_pid)
        parent_death.watch(self._options.launcher_fd)
        for number in (signal.SIGINT, signal.SIGTERM, self._options.stop_signal):
            self.loop.on_signal(number, partial(self._pass_on, number))
        self.loop.on_signal(signal.SIGABRT, self._abort)
        self.loop.on_signal(UNWIND_SIGNAL, partial(self._abort, may_unwind=True))

    def greeting(self) -> bytes:
        """Offer no orders, because the agent kills and restarts the worker."""
        return GREETING

    def _pass_on(self, number: int) -> None:
        if self._worker is not None and number == self._options.stop_signal:
            self._worker.containment.stop(number)
        elif self._worker is not None:
            self._worker.process.signal(number)

    def _on_over_memory(self, reason: str) -> None:
        super()._on_over_memory(reason)
        self._on_report({"event": "over_memory", "error": reason})

    def _on_report(self, report: Report) -> None:
        if report["event"] == "ready":
            report["endpoint"] = self._address
        send_report(self._options.launcher_fd, report)

    def _end_if_given_up(self, worker: KeyedWorker) -> None:
        """Do nothing, because the agent gives the order."""

    def _restart_or_end(self, code: int, what: str, worker: KeyedWorker | None) -> None:
        if worker is not None and worker.held_request:
            self._on_report({"event": "interrupted", "error": f"{what} while it held a request"})
        self.exit_code = code


def log(text: str, level: str = "info") -> None:
    """Write a line of a log in text, which shows its level only in systemd's journal."""
    with suppress(OSError):  # the terminal or the pipe may be closed
        sys.stderr.write(systemd.with_priority(text, level if systemd.is_journal() else "info"))
        sys.stderr.flush()


def send_report(launcher_fd: int, report: Report) -> None:
    with suppress(OSError), open(launcher_fd, "wb", closefd=False) as stream:
        stream.write(f"{json.dumps(report)}\n".encode())


def end_by_signal(number: int) -> None:
    """End this process by the signal that has ended the worker, so that our parent sees it."""
    if number != signal.SIGKILL:
        signal.signal(number, signal.SIG_DFL)
    os.kill(os.getpid(), number)
