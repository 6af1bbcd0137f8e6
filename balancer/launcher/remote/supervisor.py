"""Supervise a remote worker's process: kill it if it hangs or freezes, and restart it.

The cluster cannot signal a remote worker. So whenever the cluster's balancer would have a local
worker killed, it sends the supervisor a kill order. If the pool has no other worker, requests wait
for the restart, for up to ``startup_timeout``.

No kill order arrives if the balancer has ended, or is cut off by the network. So the supervisor
also kills a worker that is still busy after the time limit of its request. The worker writes that
*deadline* into memory that both processes share. It is 1 s after the latest instant at which the
balancer may order the kill, or just after the ``try_timeout`` of a ``@task``.

A worker with ``--concurrency`` runs several requests at once. It writes a single deadline for the
whole process, and keeps postponing it. A blocked event loop stops postponing it, so the deadline
passes, and the worker is killed. The same happens if a request hangs whose balancer has since been
lost or replaced by a new one, because no balancer will send a kill order for that request.

Before it is killed, the handler may unwind. Its cleanup could delete files that another worker
needs for the same request, so only a kill order can allow it.

If the worker runs on Dask, the supervisor's parent is the agent. The agent then decides about kills
and restarts (``LaunchedSupervisor``).
"""

import json
import math
import os
import shutil
import signal
import sys
import tempfile
from collections import deque
from collections.abc import Callable, Mapping, Sequence
from contextlib import suppress
from functools import partial
from time import monotonic
from typing import NamedTuple, assert_never

from balancer.launcher.remote.json_log import WorkerLog
from balancer.launcher.remote.last_exit import LastExit
from balancer.protocol.net.keys.socket_paths import socket_path
from balancer.protocol.wire.supervisor_messages import Order
from balancer.protocol.wire.zmtp.curve_handshake import GREETING
from balancer.protocol.wire.zmtp.kill_order import MEMORY_NOTICE, STOP_NOTICE, supervisor_greeting
from balancer.system.containment.containment import NO_MEMORY_LIMIT, Containment
from balancer.system.containment.handover import new_handover, take_handover
from balancer.system.containment.leftovers import CLEAR_INTERVAL_S
from balancer.system.process import parent_death, systemd
from balancer.system.process.child_process import NoProcess, Process, python
from balancer.system.process.doubled_signal import DOUBLED_ADVICE, DoubledSignal
from balancer.system.process.event_loop import Loop
from balancer.system.process.project_directory import DeploySymlink, WorkingDirectory
from balancer.system.process.restart_policy import RestartPolicy, describe_delay
from balancer.system.process.worker_protocol import (
    EXIT_ASKED_FOR_REPLACEMENT,
    EXIT_BOOT_ERROR,
    EXIT_UNWOUND,
    STACK_SIGNAL,
    UNWIND_SIGNAL,
)
from balancer.system.process.worker_reports import Report, read_reports
from balancer.system.text.app_names import without_arguments
from balancer.worker.lifetime.remote_supervisor_files import SharedRequest, has_sockets
from balancer.worker.options import WorkerOptions

CHECK_INTERVAL_S = 0.1
FROZEN_CHECKS_MAX = 50
"""A worker that is found frozen (stopped by a signal or a debugger) in this many checks in a row is
killed. Checks are counted instead of seconds, so that a long pause of the whole machine counts as
only one check.
"""
FAILED_START_EXIT_TIMEOUT_S = 5.0
TEST_EXIT_TIMEOUT_S = 1.0
KILL_ORDERS_MAX = 256
"""How many of the latest kill orders are kept. An order travels on a connection of its own, so it
may arrive before the worker has begun the request that it applies to."""
_TEMPORARY_PATH_BYTES_MAX = 60
"""The longest usable path of the temporary directory. The path of a Unix socket is limited, and a
longer directory would leave no room for the socket's name.
"""


class KillOrder(NamedTuple):
    """A balancer's order to kill the worker if it is running a request that has arrived on the
    connection whose identity is ``token``.
    """

    token: bytes
    may_unwind: bool


class KeyedWorker:
    """One process of a remote worker. It has a private directory for its sockets and for the file
    in which it tells the supervisor the deadline of its current request.
    """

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
        # Make tempfile look for a directory again: the one it has cached may have been removed.
        tempfile.tempdir = None
        is_short = len(os.fsencode(tempfile.gettempdir())) <= _TEMPORARY_PATH_BYTES_MAX
        self.directory = tempfile.mkdtemp(prefix="worker-", dir=None if is_short else "/tmp")
        self.request = SharedRequest(self.directory)
        self.ready_at: float | None = None
        self.error = ""
        """The error that the worker has reported if it could not start; otherwise empty."""
        self.is_unreachable = False
        self.kill_order: KillOrder | None = None
        """The kill order that arrived while the worker was running a request that it applies to."""
        self.order: Order | None = None
        """The balancer's latest order for the supervisor, such as a restart. Orders arrive on the
        encrypted connection, so the worker decrypts them and passes them on.
        """
        self.last_bytes = b""
        """A notice for the balancer if the worker was told to stop or has passed its memory limit;
        otherwise empty. It is sent on each connection after the worker has closed it.
        """
        self.frozen_checks = 0
        self.held_request = False
        """True if the process has ended with a deadline set, which normally means in the middle of
        a request. A worker with ``--concurrency`` has a deadline even while it is idle.
        """
        self._write_output = on_output or log
        # The handover has the values by which the worker's leftover subprocesses and temporary
        # directories are found. On Dask, the agent that started this supervisor has already chosen
        # these values, so that the agent can clean up even if it has to kill the supervisor.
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
        self._reports = read_reports(self.process.connection, loop.selector, on_report)

    def close(self) -> None:
        """Clean up after the process has ended: log its stack if it has written one, read its last
        reports, and remove its directory.
        """
        for line in self.containment.stack:
            self._write_output(line)
        self._reports.finish()
        self.held_request = self.request.deadline < math.inf
        self._remove_directory()

    def _remove_directory(self) -> None:
        self.request.close()
        shutil.rmtree(self.directory, ignore_errors=True)


class Supervisor:
    """Keeps one worker process running, and restarts it with a backoff.

    ``exit_code`` is None while the supervisor should go on. It is set once the worker has been
    stopped, or if the first process ends without ever having been ready.
    """

    def __init__(
        self,
        options: WorkerOptions,
        command: Sequence[str],
        address: str,
        json_log: WorkerLog | None,
    ) -> None:
        """Prepare to run ``command`` for the worker with these options, at the tcp ``address``."""
        self.exit_code: int | None = None
        self.loop = Loop()
        self.on_first_ready: Callable[[], None] = partial(systemd.notify, "READY=1")
        self.on_worker_closed: Callable[[], None] = lambda: None
        self.last_exit = LastExit()
        self.delivers_until = 0.0
        """When a worker exits, its last reply may still be on its way to the balancer. This is the
        time, by ``monotonic()``, until which a supervisor that is stopping waits for that reply to
        be delivered."""
        self._log = log if json_log is None else json_log.write
        self._on_output = None if json_log is None else json_log.write_output
        self._options = options
        self._command = command
        self._name = options.name or without_arguments(options.handler)
        self._address = address
        self._worker: KeyedWorker | None = None
        self._import_test: KeyedWorker | None = None
        """The latest extra process that was started to test whether the code on disk imports."""
        self._project = WorkingDirectory()
        self._symlink = DeploySymlink()
        self._doubled = DoubledSignal()
        self._was_ready = self._is_stopping = self._has_warned_of_overrun = False
        self._kill_orders = deque[KillOrder](maxlen=KILL_ORDERS_MAX)
        self._policy = RestartPolicy()
        self._startup_timeout_s = 0.0
        """The ``startup_timeout`` of the worker's pool. It is 0, which means no limit, until a
        balancer has sent it in an order.
        """
        self._has_warned_of_memory_limit = False

    def _warn_of_memory_limit(self) -> None:
        """Warn once if this machine cannot apply the limit that the cluster has set. The cluster
        does not know which system a remote worker runs on."""
        if NO_MEMORY_LIMIT and not self._has_warned_of_memory_limit:
            self._has_warned_of_memory_limit = True
            self._log(NO_MEMORY_LIMIT, "warning")

    def attach(self) -> None:
        """Handle signals from now on, and announce the address. Call this before ``start``."""
        self.loop.on_signal(signal.SIGTERM, self._stop)
        self.loop.on_signal(signal.SIGINT, self._interrupt)
        self.loop.on_signal(signal.SIGABRT, self._abort)
        # under nohup, keep ignoring SIGHUP
        if signal.getsignal(signal.SIGHUP) is not signal.SIG_IGN:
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
            self._worker.request.last_death = self.last_exit.place
            containment = self._worker.containment
            containment.attach(self._worker.process, partial(self._on_exit, self._worker))
            containment.limit_memory(self._options.memory_limit, self._on_over_memory)
            self._watch(self._worker)
            if self._startup_timeout_s:
                self.loop.after(self._startup_timeout_s, partial(self._end_if_late, self._worker))

    def _end_if_late(self, worker: KeyedWorker) -> None:
        if worker is self._worker and worker.ready_at is None:
            self._log(f"worker {self._name} is not ready within startup_timeout", "warning")
            self._abort()

    def _limit_exit(self, worker: KeyedWorker) -> None:
        """Kill the worker unless it exits within ``stop_grace``. Without this limit, a thread that
        the handler has started could keep the process alive."""

        def kill() -> None:
            if worker.process.exit_code is None:
                late = f"did not stop within {self._options.stop_grace:g} s"
                self._log(
                    f"worker {self._name} {late} and is killed (raise --stop-grace to allow more "
                    "time)",
                    "warning",
                )
                worker.containment.kill()

        self.loop.after(self._options.stop_grace, kill)

    def _spawn(self, command: Sequence[str], on_report: Callable[[Report], None]) -> KeyedWorker:
        if self._project.follow():
            self._log(
                f"{self._project.path} was replaced: new processes start in the new directory"
            )
        directory = self._project.current_path
        if release := self._symlink.target():
            # The worker starts in the directory of the current release, to which a deploy's
            # symbolic link points. A relative --key would name another file there, so give the
            # absolute path.
            command = [release.executable, *command[1:], f"--key={self._options.key}"]
            directory = release.directory
        return KeyedWorker(self.loop, command, directory, on_report, self._on_output)

    def greeting(self) -> bytes:
        is_ready = self._worker is not None and self._worker.ready_at is not None
        return supervisor_greeting(cannot_start=self._policy.failed_starts > 0 and not is_ready)

    def watch_end(self) -> Callable[[], bytes]:
        """Return a function that returns the ``last_bytes`` of the worker that is running now, even
        after another process has replaced that worker.
        """
        worker = self._worker
        return lambda: b"" if worker is None else worker.last_bytes

    def paths(self, secrets: Sequence[bytes]) -> list[str]:
        """Return the path of the worker's Unix socket for each secret of the key file. Return an
        empty list while the worker is not ready, or is being stopped.
        """
        if self._worker is None or self._worker.ready_at is None or self._is_stopping:
            return []
        self._restart_if_unreachable(self._worker)
        return [socket_path(self._worker.directory, secret) for secret in secrets]

    def _restart_if_unreachable(self, worker: KeyedWorker) -> None:
        """Restart the worker after its current request if its socket files were removed. Open
        connections do not need the files, so this is checked only when a new connection arrives.
        """
        if not worker.is_unreachable and not has_sockets(worker.directory):
            worker.is_unreachable = True
            what = f"has lost its socket files in {worker.directory}"
            self._log(f"worker {self._name} {what}: restarting it", "warning")
            worker.containment.stop(self._options.stop_signal)

    def on_kill_order(self, token: bytes, may_unwind: bool) -> None:
        """Record a kill order: the next periodic check kills the worker if its current request came
        from the connection whose identity is ``token``. Thread-safe."""
        order = KillOrder(token, may_unwind)
        self._kill_orders.append(order)
        # Compare the token now, not only at the next periodic check. A worker that runs several
        # requests at once may accept the balancer's next connection before that check, and would
        # then show the token of the new connection.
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
            if self._worker.ready_at is None:
                self._limit_exit(self._worker)

    def _interrupt(self) -> None:
        """Handle Ctrl-C: the first one stops the worker gracefully, and a second one kills it."""
        if self._doubled.record(monotonic()) and not self._options.has_siblings:
            self._log(DOUBLED_ADVICE, "warning")
        if self._is_stopping:
            self.delivers_until = 0.0
            if self._worker is not None:
                self._worker.containment.kill()
        self._stop()

    def _abort(self, *, may_unwind: bool = False) -> None:
        if self._worker is not None:
            self._worker.containment.end(may_unwind=may_unwind)

    def _on_report(self, report: Report) -> None:
        assert self._worker is not None
        match report.kind:
            case "ready":
                self._worker.ready_at = monotonic()
                if not self._was_ready:
                    self.on_first_ready()
                self._was_ready = True
                self._log(f"worker {self._name} is ready on {self._address}")
            case "boot_error" | "unknown_handler":
                self._worker.error = report.traceback or f"error: {report.text}"
                # A thread that the handler's import has started could keep the worker alive.
                self.loop.after(FAILED_START_EXIT_TIMEOUT_S, self._worker.containment.kill)
            case "order":
                self._carry_out_order(self._worker, Order(**json.loads(report.text)))
            case "closed":
                self._begin_delivery()
                self._limit_exit(self._worker)
            case "stops":
                self._worker.last_bytes = STOP_NOTICE
            case "warning" if not self._has_warned_of_overrun:
                self._has_warned_of_overrun = True
                self._log(f"worker {self._name} {report.text}", "warning")
            case "fatal_error":
                pass  # The worker prints its traceback.
            case "worn" | "signal" | "warning" | "ends" | "over_memory" | "interrupted" | "invalid":
                # These reports need no action here. If the worker must be replaced, the balancer
                # orders that. If it is exiting, its report "closed" starts the timer for the exit.
                pass
            case _:
                assert_never(report.kind)

    def _begin_delivery(self) -> None:
        self.delivers_until = monotonic() + self._options.stop_grace
        self.on_worker_closed()

    def _carry_out_order(self, worker: KeyedWorker, order: Order) -> None:
        before, worker.order = worker.order or Order(), order
        self._startup_timeout_s = order.test_timeout_s or self._startup_timeout_s
        if order.must_restart:
            self._log(f"worker {self._name} restarts, as the cluster has asked")
            worker.containment.stop(self._options.stop_signal)
            self._limit_exit(worker)
            return
        if order.memory_limit_bytes != before.memory_limit_bytes and not worker.process.exit_cause:
            limits = filter(None, (order.memory_limit_bytes, self._options.memory_limit))
            worker.containment.limit_memory(min(limits, default=None), self._on_over_memory)
            self._warn_of_memory_limit()
        if order.test != before.test and self._import_test is not None:
            self._import_test.containment.kill()
        if order.test not in ("", before.test):
            self._test_import(worker, order.test, order.test_timeout_s)

    def _test_import(self, worker: KeyedWorker, name: str, timeout_s: float) -> None:
        """Test whether the handler's code on disk can be imported, in a separate process. Leave the
        result in the memory shared with the running worker, which passes it on to the balancer.
        """
        options = self._options
        errors = list[str]()
        ends_at = monotonic() + timeout_s

        def on_report(report: Report) -> None:
            if report.kind == "invalid":
                return
            errors.append(report.text)
            if report.text:
                self._log(f"the new code cannot start: {report.traceback or report.text}", "error")
            self.loop.after(TEST_EXIT_TIMEOUT_S, test.containment.kill)

        def end_if_late() -> None:
            if test.process.exit_code is None:
                test.containment.end(may_unwind=False)

        def on_exit() -> None:
            test.close()
            if worker is self._worker and worker.order and worker.order.test == name:
                late = f"the handler was not imported within startup_timeout ({timeout_s:g} s)"
                errors.append(
                    late
                    if monotonic() >= ends_at
                    else (
                        "the process that tests the new code ended before it had imported the "
                        f"handler ({test.process.exit_cause})"
                    )
                )
                worker.request.test_result = f"{name} {errors[0]}"

        command = [*python("balancer.worker", self._command[0]), options.handler, "--check"]
        command += [f"--concurrency={options.concurrency}", *["--app"] * options.app]
        try:
            test = self._import_test = self._spawn(command, on_report)
        except (NoProcess, OSError) as error:
            worker.request.test_result = f"{name} {error}"
        else:
            test.containment.attach(test.process, on_exit)
            self.loop.after(timeout_s, end_if_late)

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
        orders = self._kill_orders.copy()  # other threads append to the original
        order = worker.kill_order or next((one for one in orders if one.token == sender), None)
        if order is not None:
            why = "is busy with a request that the cluster no longer waits for"
        elif monotonic() > worker.request.deadline:
            why = "hangs: its request has exceeded its time limit"
        else:
            return
        self._log(f"worker {self._name} {why}; its stack:", "warning")
        if order is None:
            self._abort()
        else:
            # Since the order came, the worker may have begun a request from another connection.
            # That request may run again elsewhere, so the handler must not unwind: a ``finally``
            # block could delete the input that the next attempt needs.
            self._abort(may_unwind=order.may_unwind and order.token == sender)

    def _on_exit(self, worker: KeyedWorker) -> None:
        if any(sender := worker.request.sender):
            place = worker.containment.last_place
            self.last_exit.record(sender, worker.process.exit_code or 0, place)
        if not worker.containment.clear():
            self.loop.after(CLEAR_INTERVAL_S, partial(self._on_exit, worker))
            return
        worker.close()
        if self._import_test is not None:
            self._import_test.containment.kill()
        self._worker, code = None, worker.process.exit_code or 0
        has_unwound = code == EXIT_UNWOUND and worker.containment.is_ending
        what = (
            "was ended for a timeout or a cancelled call"
            if has_unwound
            else worker.process.exit_cause
        )
        self._restart_or_end(code, str(what), worker)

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
            is_asked_for = code == EXIT_ASKED_FOR_REPLACEMENT and bool(worker and worker.ready_at)
            delay_s = self._policy.delay_s(
                now,
                now - worker.ready_at if worker and worker.ready_at else None,
                held_request=is_asked_for or (worker is not None and worker.held_request),
            )
            if self._policy.must_log:
                next_step = f"restarting {describe_delay(delay_s)}{self._policy.log_note}"
                self._log(f"{text}; {next_step}", "info" if is_asked_for else "warning")
            self.loop.after(delay_s, self.start)


class LaunchedSupervisor(Supervisor):
    """The supervisor of a worker on Dask. It accepts the connections to the worker, but never
    restarts the worker.

    Its parent is our agent inside the Dask worker. It forwards signals from the agent to the
    worker, and the worker's reports to the agent. When the worker exits, the supervisor exits with
    the same status. A negative ``exit_code`` stands for a signal.
    """

    @property
    def _launcher_fd(self) -> int:
        assert self._options.launcher_fd is not None
        return self._options.launcher_fd

    def attach(self) -> None:
        """Forward signals to the worker from now on, and die with the parent process on Dask."""
        if self._options.memory_limit:
            self._warn_of_memory_limit()
        if self._options.launcher_pid is not None:
            parent_death.die_with_parent(self._options.launcher_pid)
        parent_death.watch(self._launcher_fd)
        for number in (signal.SIGINT, signal.SIGTERM, self._options.stop_signal):
            self.loop.on_signal(number, partial(self._pass_on, number))
        self.loop.on_signal(STACK_SIGNAL, self._abort)
        self.loop.on_signal(UNWIND_SIGNAL, partial(self._abort, may_unwind=True))

    def greeting(self) -> bytes:
        """Return the plain ZeroMQ greeting, which tells the balancer that this supervisor takes no
        orders. On Dask, the agent kills and restarts the worker.
        """
        return GREETING

    def _pass_on(self, number: int) -> None:
        if self._worker is not None and number == self._options.stop_signal:
            self._worker.containment.stop(number)
        elif self._worker is not None:
            self._worker.process.signal(number)

    def _on_over_memory(self, reason: str) -> None:
        super()._on_over_memory(reason)
        send_report(self._launcher_fd, {"event": "over_memory", "error": reason})

    def _on_report(self, report: Report) -> None:
        assert self._worker is not None
        if report.kind == "closed":
            self._begin_delivery()
        if report.kind == "ready":
            self._worker.ready_at = monotonic()
            send_report(self._launcher_fd, {**report.fields, "endpoint": self._address})
        elif report.kind != "invalid":
            send_report(self._launcher_fd, report.fields)

    def _end_if_given_up(self, worker: KeyedWorker) -> None:
        """Do nothing: on Dask, the agent signals this process when a hung worker must end."""

    def _restart_or_end(self, code: int, what: str, worker: KeyedWorker | None) -> None:
        if worker is not None and worker.held_request:
            error = f"{what} while it held a request"
            send_report(self._launcher_fd, {"event": "interrupted", "error": error})
        self.exit_code = code


def log(text: str, level: str = "info") -> None:
    """Write a line of the text log to stderr. The level is shown only in systemd's journal."""
    with suppress(OSError):  # the terminal or the pipe may be closed
        sys.stderr.write(systemd.with_priority(text, level if systemd.is_journal() else "info"))
        sys.stderr.flush()


def send_report(launcher_fd: int, report: Mapping[str, str]) -> None:
    with suppress(OSError), open(launcher_fd, "wb", closefd=False) as stream:
        stream.write(f"{json.dumps(report)}\n".encode())


def end_by_signal(number: int) -> None:
    """End this process by the signal that has ended the worker, so that our parent sees it."""
    if number != signal.SIGKILL:
        signal.signal(number, signal.SIG_DFL)
    os.kill(os.getpid(), number)
