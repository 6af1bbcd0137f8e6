"""Supervise a process that the cluster works without."""

import random
import time
from collections.abc import Sequence

from balancer.control.channel import Channel, Message
from balancer.launcher.context import LauncherContext
from balancer.process.child_process import NoProcess, Process
from balancer.process.event_loop import Alarm
from balancer.process.restart_policy import RestartPolicy


class HelperProcess:
    """Start a process with a channel to it, and restart it when it dies.

    The caller calls ``reap`` on every SIGCHLD.
    """

    name = "cluster"
    """The name of the process in the log."""
    module = ""
    arguments: Sequence[str] = ()

    def __init__(self, context: LauncherContext) -> None:
        self._context = context
        self._process: Process | None = None
        self._channel: Channel | None = None
        self._ready_since: float | None = None
        """When the current process began its work. Subclasses set this."""
        self._is_wanted = True
        self._policy = RestartPolicy()
        self._restart_alarm = Alarm(context.loop)

    @property
    def pid(self) -> int | None:
        return self._process.pid if self._process is not None else None

    def start(self) -> None:
        """Start the process, or try again later if the system has none left."""
        self._ready_since = None
        selector = self._context.loop.selector
        try:
            self._process = Process(
                self.module, self.arguments, selector, self._on_output, outlives_sigterm=True
            )
        except NoProcess as error:
            self._start_later(str(error))
            return
        self._channel = Channel(self._process.connection, selector, self._receive, lambda: None)

    def stop(self) -> None:
        """Kill the process and do not restart it."""
        self.close()
        if self._process is not None:
            self._process.kill_group()

    def close(self) -> None:
        """Do not restart the process."""
        self._is_wanted = False
        self._restart_alarm.cancel()

    def reap(self) -> None:
        """Reap the process if it has ended, and schedule its restart."""
        process = self._process
        if process is None or not process.reap():
            return
        if self._channel is not None:
            self._channel.read_rest()
        self._process = self._channel = None
        if self._is_wanted:
            self._start_later(str(process.exit_cause))

    def _start_later(self, trouble: str) -> None:
        now = time.monotonic()
        delay_s = self._policy.delay_s(
            now,
            ready_for_s=None if self._ready_since is None else now - self._ready_since,
            held_request=False,
            jitter=random.uniform(-1, 1),
        )
        delay_s = self._delay_restart(trouble, delay_s)
        if delay_s is not None:
            self._restart_alarm.set(delay_s, self.start)

    def _delay_restart(self, trouble: str, delay_s: float | None) -> float | None:
        """Log the restart, and return its delay. ``delay_s`` is None if the process has failed too
        often. Return None to give it up."""
        raise NotImplementedError

    def _receive(self, message: Message) -> None:
        """Handle a message of the process."""
        raise NotImplementedError

    def _on_output(self, line: str) -> None:
        self._context.console.write(self.name, f"| {line}", "error", output=True)

    def _log(self, text: str, level: str = "info") -> None:
        self._context.console.write(self.name, text, level, event="cluster")
