"""Keep one worker of a pool running: start, restart, replace and stop its processes."""

from collections.abc import Iterator
from time import monotonic
from typing import Protocol

from balancer.config.pools import Pool
from balancer.launcher.context import LauncherContext
from balancer.launcher.workers.arguments_and_environment import worker_environment
from balancer.launcher.workers.deaths_and_log_lines import DeathRecord, WorkerLog
from balancer.launcher.workers.templates import Templates
from balancer.launcher.workers.worker_process import ProcessObserver, WorkerProcess
from balancer.process.child_process import NoProcess
from balancer.process.event_loop import ResettableTimer
from balancer.process.restart_policy import RestartCause, describe_delay
from balancer.process.worker_reports import Report


class SlotObserver(Protocol):
    """The callbacks by which one worker reports events that concern its pool or the cluster."""

    templates: Templates

    def on_boot_error(self, slot: "WorkerSlot", process: WorkerProcess, report: Report) -> None: ...
    def on_failing(self, slot: "WorkerSlot", error: str) -> None: ...
    def keeps_trying(self, slot: "WorkerSlot") -> bool: ...
    def on_booted(self, pool: str, process: WorkerProcess) -> None: ...
    def on_restart(self, restart_cause: RestartCause) -> None: ...


class ReplacementObserver(Protocol):
    """The callbacks by which a worker tells ``RollingRestart`` how its replacement is going."""

    def on_recycle_requested(self, slot: "WorkerSlot") -> None: ...
    def on_not_replaced(self, slot: "WorkerSlot", trouble: str) -> None: ...
    def on_settled(self, slot: "WorkerSlot") -> None: ...
    def on_leaving_long(self, slot: "WorkerSlot") -> None: ...


class WorkerSlot:
    """One named worker of a pool (a slot), which lasts while its processes come and go."""

    def __init__(
        self,
        name: str,
        pool: str,
        handler: str,
        number: int,
        context: LauncherContext,
        observer: SlotObserver,
        replacements: ReplacementObserver,
    ) -> None:
        self.name = name
        self.pool = pool
        self.handler = handler
        """Handler of the current process, and of those that are started when it dies."""
        self.processes = SlotProcesses(name, number, context, self)
        self.death_record = DeathRecord()
        self.log = WorkerLog(name, context.console)
        self.why = "starting"
        """Why the slot has no process in rotation; empty if it has one."""
        self.has_failed = False
        """True if the slot stays empty until a user asks for a process, because none can start."""
        self.is_given_up = False
        """True if the slot is removed from the balancer and only a replacement can fill it."""
        self.is_retired = False
        self.is_drained = False
        """True if the slot stays empty until a user asks for a process."""
        self.was_ever_ready = False
        self.failed_replacement = (0.0, "")
        """When the latest replacement that failed was started, and why it failed."""
        self._context = context
        self._observer = observer
        self._replacements = replacements
        self._replacement_reason, self._replacement_at = "", 0.0
        self._is_stopping = False
        self._is_out = False
        """True if the slot is removed from the balancer until one of its starts succeeds."""
        self._restart_timer = ResettableTimer(context.loop)

    @property
    def restart_at(self) -> float | None:
        """When the next process starts, while a restart is scheduled."""
        return self._restart_timer.due_at

    # --- start and restart ------------------------------------------------------------------------

    def start(self) -> None:
        """Start a process for this worker."""
        self._restart_timer.cancel()
        if self.processes.successor is not None:
            return  # it takes over, or its failure starts another process
        try:
            self.processes.current = self.processes.start(self.handler, self._observer.templates)
        except NoProcess as error:
            self._on_start_error(str(error))

    def _on_start_error(self, trouble: str) -> None:
        self.death_record.record_start_error(trouble)
        next_step = self._restart()
        if self.death_record.policy.must_log:
            self.log.write(f"{trouble}; {next_step}", "warning", event="died")

    def _restart(self, *, is_asked_for: bool = False) -> str:
        """Restart a dead worker now or after a delay. Return the text for the log."""
        cause = self.death_record.last_death
        if self.processes.successor is not None:
            self.why = cause
            return "its successor is on its way"
        if not self._context.config.restart and not is_asked_for:
            self._give_up(f"{cause}; restart is off")
            self._context.loop.after(0, lambda: self._observer.on_failing(self, cause))
            return f"not restarted (--no-restart): 'ready {self.name}' starts a new process"
        delay_s, policy = self.death_record.delay_s(), self.death_record.policy
        if policy.failed_starts > 1:
            self._take_out_if_down_for_long()
        if policy.is_failing:
            self._context.loop.after(0, lambda: self._observer.on_failing(self, cause))
        self.why = cause
        self._observer.on_restart(self.death_record.restart_cause)
        if delay_s == 0:
            self.start()
        else:
            self._restart_timer.set(delay_s, self.start)
        return f"restarting {describe_delay(delay_s)}{policy.log_note}"

    def _take_out_if_down_for_long(self) -> None:
        """Let no request wait for a worker that cannot start. A short failure costs no request,
        nor does a single one."""
        down_s = monotonic() - self.death_record.down_since
        if not self._is_out and down_s >= self._context.config.limits.grace_s:
            self._is_out = True
            self._context.send_to_balancer({"op": "removed", "slot": self.name})

    def _give_up(self, why: str) -> None:
        self.why = why
        self.is_given_up = True
        self._context.send_to_balancer({"op": "removed", "slot": self.name})

    def on_balancer_started(self) -> None:
        """Tell a new balancer process about this worker's processes, or that none is expected."""
        if self._is_out or (self.is_given_up and self.processes.successor is None):
            self._context.send_to_balancer({"op": "removed", "slot": self.name})
        self.processes.connect_new_balancer()

    def on_booted(self, process: WorkerProcess) -> None:
        """Handle a new worker process that now listens, so that the balancer can connect to it."""
        if self._is_out:
            self._add_to_balancer()
        if process is self.processes.current:
            self.was_ever_ready = True
            self.why = "connecting"
        self._observer.on_booted(self.pool, process)
        self.processes.connect(process)

    def _add_to_balancer(self) -> None:
        self._is_out = False
        self._context.send_to_balancer({"op": "add", "slot": self.name, "pool": self.pool})

    def on_ready(self, process: WorkerProcess) -> None:
        """Handle the balancer's report that a worker process is ready for requests. A balancer that
        was frozen may report this too late, when the process is already ending."""
        if not process.is_alive or process.is_stopping or process.kill_reason:
            return
        was_in_rotation = process.was_ever_in_rotation
        process.on_in_rotation()
        if process is self.processes.successor:
            self._take_over(process)
        elif process is self.processes.current:
            self.why = self.death_record.stack = ""
            self.log.write_ready(process, self.death_record, was_in_rotation=was_in_rotation)

    # --- replacement ------------------------------------------------------------------------------

    def fill(self, handler: str, why: str) -> None:
        """Start a process for a worker that a user had stopped, or that had failed for good."""
        self.is_drained = self.has_failed = False
        self._observer.templates.renew([self.pool])
        self.replace(handler, why, has_new_code=True)

    def replace(self, handler: str, why: str, *, has_new_code: bool = False) -> None:
        """Start a new process for this worker, which takes over from the current one, if any.

        ``on_settled`` follows when that is finished. If the replacement fails, ``on_not_replaced``
        comes first.
        """
        assert self.processes.successor is None, "a successor is starting already"
        self._restart_timer.cancel()  # the successor takes over, or its failure starts a process
        if self.is_given_up:
            self.handler = handler
            self._add_to_balancer()
        self._replacement_reason, self._replacement_at = why, monotonic()
        try:
            templates = self._observer.templates
            self.processes.successor = self.processes.start(handler, templates, has_new_code)
        except NoProcess as error:
            trouble = str(error)
            self._context.loop.after(0, lambda: self._on_no_successor(trouble))

    def replace_busy(self, process: WorkerProcess, request: str | None) -> None:
        """Start a replacement for a worker process that is busy for unusually long. The old process
        may still finish its request."""
        has_successor = self.processes.successor is not None
        if process is self.processes.current and not has_successor and not self._is_stopping:
            self.replace(self.handler, f"{process.pid} is still busy with request {request}")

    def _take_over(self, successor: WorkerProcess) -> None:
        """Make the replacement the current process, and let the old one finish."""
        old = self.processes.hand_over()
        self.handler = successor.handler
        self.death_record.forget_failures()
        self.has_failed = self.is_given_up = self.is_drained = False
        self.was_ever_ready = True
        self.why = self.death_record.stack = ""
        self.log.write_replaced(successor, old, self._replacement_reason)
        if old is not None:
            self._observer.on_restart(RestartCause.RECYCLED)
            usual_s = self._context.config.limits.reclaim_after_s
            self._context.loop.after(usual_s, lambda: self._replacements.on_leaving_long(self))
        self._report_if_settled()
        if successor.recycle_reason:
            self._replacements.on_recycle_requested(self)

    def _on_no_successor(self, trouble: str) -> None:
        """Handle a replacement that has failed to start: the current process continues."""
        if self._is_stopping or self.is_retired:
            return
        if self.processes.current is not None:
            self.processes.connect(self.processes.current)
        elif not self.is_given_up:
            self.start()
        elif not self.is_drained and self._observer.keeps_trying(self):
            self.is_given_up = self.has_failed = False
            self._on_start_error(trouble)
        else:
            self.has_failed = True
            self._give_up(trouble)
            self._observer.on_failing(self, trouble)
        self.failed_replacement = self._replacement_at, trouble
        self._replacements.on_not_replaced(self, trouble)
        self._report_if_settled()

    def on_recycle_requested(self, process: WorkerProcess) -> None:
        """Have a worker process replaced that has reached its limit of requests or memory. One that
        is itself still a replacement takes over first."""
        if process is self.processes.current:
            self._replacements.on_recycle_requested(self)

    def _report_if_settled(self) -> None:
        """Report the worker's replacement as complete if none of its processes is starting or
        stopping. The report is deferred, because the caller may be in the middle of changing
        workers."""
        if self.processes.is_settled:
            self._context.loop.after(0, lambda: self._replacements.on_settled(self))

    # --- retire, drain, stop ----------------------------------------------------------------------

    def retire(self) -> None:
        """Remove this worker from its pool, and let its processes finish their requests.
        ``on_settled`` is called when the last one has ended."""
        self.is_retired = True
        self._release()

    def drain(self) -> None:
        """Let this worker finish its requests and stop, and start no process until ``replace``."""
        self.is_drained = self.is_given_up = True
        self.has_failed = False
        self.why = "drained by hand"
        self._release()

    def _release(self) -> None:
        self._restart_timer.cancel()
        self._context.send_to_balancer({"op": "retire", "slot": self.name})
        self.processes.release_all()
        self._report_if_settled()

    def stop(self) -> None:
        """Let all processes finish their requests, and kill those that do not stop in time."""
        self._is_stopping = True
        self._restart_timer.cancel()
        for process in self.processes:
            process.stop()

    def kill(self) -> None:
        """Kill all processes and start no other."""
        self._is_stopping = True
        self._restart_timer.cancel()
        for process in self.processes:
            process.kill("stopping")

    # --- lost links and ended processes -----------------------------------------------------------

    def on_lost(self, process: WorkerProcess, cause: str, request: str | None) -> None:
        """Handle the balancer's report that it lost the connection to a process of this worker."""
        is_current = process is self.processes.current
        if process.is_alive and is_current and not self._is_stopping:
            self.why = f"unresponsive: {cause}"
        process.on_lost(request)

    def on_link_lost(self, process: WorkerProcess) -> None:
        """Have the balancer reconnect to a worker process, or stop it if it is being replaced."""
        if process in self.processes.leaving:
            process.stop()  # it cannot receive requests any more
        else:
            self.processes.connect(process)

    def on_boot_error(self, process: WorkerProcess, report: Report) -> None:
        if process not in self.processes.leaving:
            self._observer.on_boot_error(self, process, report)

    def on_ended(self, process: WorkerProcess) -> None:
        if process.template is not None and process.booted_at is None:
            self._observer.templates.on_worker_started(process.template, is_ready=False)
        if process is self.processes.current:
            self.processes.current = None
            self._on_current_ended(process)
        elif process is self.processes.successor:
            self.processes.successor = None
            self._on_no_successor(process.boot_error or process.kill_reason or process.cause)
        else:
            self.processes.leaving.remove(process)
            self._on_left(process)

    def _on_current_ended(self, process: WorkerProcess) -> None:
        if self._is_stopping:
            return
        self.death_record.record_death(process)
        next_step = self._restart(is_asked_for=process.is_spoilt)
        if self.death_record.stack:
            self.log.publish_stack(self.death_record.stack, process.held_request)
        # The error of a handler that cannot start is in the log already. How its first process
        # ended adds nothing.
        is_news = self.was_ever_ready or not process.boot_error or self.death_record.restarts > 1
        if is_news and self.death_record.policy.must_log:
            self.log.write_death(process, next_step)

    def _on_left(self, process: WorkerProcess) -> None:
        if process.kill_reason or not process.is_stopping:
            self.log.write_death_while_leaving(process)
        if self.processes.is_settled and (self.is_drained or self.is_retired):
            event = "retired" if self.is_retired else "drained"
            self.log.write(f"{event}: finished its last request and exited", event=event)
        self._report_if_settled()


class SlotProcesses:
    """The processes of one worker: the current one, its replacement, and old ones that finish.

    At most one is the current process, and at most one its replacement. Any number may be leaving.
    """

    def __init__(
        self, slot: str, slot_number: int, context: LauncherContext, observer: ProcessObserver
    ) -> None:
        self.current: WorkerProcess | None = None
        self.successor: WorkerProcess | None = None
        """Process that takes over from the current one as soon as it is in rotation."""
        self.leaving: list[WorkerProcess] = []
        """Processes that get no new requests, finish their current one, and stop."""
        self.incarnation = 0
        """Number of the latest link. The balancer numbers links, not processes."""
        self._slot = slot
        self._slot_number = slot_number
        self._context = context
        self._observer = observer
        self._started = 0
        self._pools: dict[str | None, Pool] = {}
        """The slot's pool as it was last configured with each handler. A reload may change or
        remove the pool while the slot still runs the old handler."""

    def __iter__(self) -> Iterator[WorkerProcess]:
        """Iterate over the processes as they are now, the current one first."""
        candidates = (self.current, self.successor, *self.leaving)
        return iter([process for process in candidates if process is not None])

    @property
    def is_any_alive(self) -> bool:
        return any(process.is_alive for process in self)

    @property
    def is_settled(self) -> bool:
        """True if this worker has no replacement starting and no old process still finishing."""
        return self.successor is None and not self.leaving

    @property
    def recycle_reason(self) -> str:
        """Why the worker's process asks to be replaced, such as a memory limit; else empty."""
        return self.current.recycle_reason if self.current is not None else ""

    def serves_since(self, instant: float) -> bool:
        """Return True if the current process loaded its code after this time, and is ready."""
        current = self.current
        return current is not None and current.was_ever_in_rotation and current.code_from > instant

    def find(self, incarnation: int) -> WorkerProcess | None:
        """Return the worker's process whose latest connection to the balancer has this number."""
        return next((process for process in self if process.incarnation == incarnation), None)

    def start(
        self, handler: str, templates: Templates, has_new_code: bool = False
    ) -> WorkerProcess:
        """Start a worker process. Raise NoProcess if the system cannot create one. With
        ``has_new_code`` it runs the code on disk even if its pool has an older template."""
        self._context.restore_directories()
        self._context.require_project()
        self._started += 1
        endpoint = self._context.directory.worker_endpoint(self._slot_number, self._started)
        config = self._context.config
        name, _, number = self._slot.rpartition("-")
        self._pools |= {pool.handler: pool for pool in config.pools if pool.name == name}
        pool = self._pools.get(handler) or Pool(name=name, handler=handler)
        environment = worker_environment(config, pool, int(number))
        template = templates.for_worker(pool, environment, has_new_code=has_new_code)
        return WorkerProcess(
            self._slot, handler, endpoint, environment, self._context, self._observer, template
        )

    # --- which one is current ---------------------------------------------------------------------

    def hand_over(self) -> WorkerProcess | None:
        """Make the replacement the worker's current process. Return the previous process, if any,
        which now finishes its request and stops."""
        old, self.current, self.successor = self.current, self.successor, None
        if old is not None:
            self._release(old)
        return old

    def release_all(self) -> None:
        """Let the worker's current process and its replacement finish their requests and stop."""
        current, successor = self.current, self.successor
        self.current = self.successor = None
        if successor is not None:
            successor.is_linked = False  # the balancer drops a link that is not ready yet
            self._release(successor)
        if current is not None:
            self._release(current)

    def _release(self, process: WorkerProcess) -> None:
        """Stop a worker process gracefully: if the balancer is connected, after it disconnects."""
        self.leaving.append(process)
        if not process.is_linked:
            process.stop()

    # --- links to the balancer --------------------------------------------------------------------

    def connect(self, process: WorkerProcess) -> None:
        """Have the balancer connect to the worker's process or its replacement, unless it has.

        The current process gets no link while its replacement has one, because a newer link ends
        older ones.
        """
        if not process.is_booted or process.is_linked:
            return
        if process is self.successor:
            self._dial(process)
            process.limit_start()  # the process that it replaces must not wait for ever
        elif self.successor is None or not self.successor.is_linked:
            self._dial(process)

    def connect_new_balancer(self) -> None:
        """Have a new balancer process connect to this worker. Stop the worker's replaced processes,
        because their requests were lost with the old balancer."""
        for process in self.leaving:
            process.stop()
        for candidate in (self.current, self.successor):
            if candidate is not None and candidate.is_booted:
                self._dial(candidate)

    def _dial(self, process: WorkerProcess) -> None:
        """Tell the balancer to connect to a worker process. For a replacement, the connection to
        the current process stays open, too."""
        self.incarnation += 1
        process.dial(self.incarnation, beside=process is self.successor)
