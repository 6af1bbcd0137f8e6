"""Supervise the balancer process: start it, check that it responds, restart it when it dies."""

import os
import random
import signal
import time
from collections.abc import Callable

from balancer.config.cluster import Config, to_json
from balancer.control.channel import Channel, Message
from balancer.launcher.log import Console
from balancer.process.child_process import NoProcess, Process
from balancer.process.event_loop import Loop
from balancer.process.restart_policy import RestartPolicy

END_GRACE_S = 3.0
"""Time that the balancer gets to send its last replies after it has closed its channel to the
launcher. Then it is killed."""

START_AGAIN_S = 0.5
"""Delay before the next attempt after the system had no process or file descriptor left."""
PULSE_S = 1.0
"""Interval between two pings."""
PULSES_MISSED_MAX = 4
"""A balancer that leaves more than this many pings in a row unanswered is frozen or in an endless
loop, and is killed. Pings are counted, not seconds, so that a pause of the launcher is not taken
for a pause of the balancer."""


class BalancerProcess:
    """The balancer process and the channel to it.

    Messages sent while it is down are lost. ``on_start`` is therefore called for each new process,
    and sends all that this must know.

    The launcher keeps the ids of ``once`` requests that a balancer gave to workers, because the
    next balancer must refuse them. The ids are lost when the launcher ends. Clients therefore learn
    the id of this cluster run (``life``), and send no ``once`` request again to a cluster with
    another id.
    """

    def __init__(
        self,
        loop: Loop,
        console: Console,
        config: Callable[[], Config],
        on_message: Callable[[Message], None],
        on_start: Callable[[], None],
    ) -> None:
        self.process: Process | None = None
        self.restarts = 0
        self.is_wanted = True
        """False once the cluster is shutting down. Then the process is not restarted."""
        self.pulse_s: float | None = None
        """Time that the balancer took to answer the latest ping."""
        self._loop = loop
        self._console = console
        self._config = config
        self._on_message = on_message
        self._on_start = on_start
        self._channel: Channel | None = None
        self._cluster_run_id = os.urandom(8).hex()
        self._once_ids: dict[str, None] = {}
        """Ids of the latest ``once`` requests, oldest first."""
        self._policy = RestartPolicy()
        self._bound_at: float | None = None
        self._pulses_missed = 0
        self._pulse_asked_at = 0.0
        self._was_killed = False

    @property
    def pid(self) -> int | None:
        return self.process.pid if self.process is not None else None

    def start(self) -> None:
        """Start the process, or try again later if the system has no process left."""
        self._bound_at = None
        try:
            self.process = Process(
                "balancer.server", [], self._loop.selector, self._on_output, outlives_sigterm=True
            )
        except NoProcess as error:
            self._log(f"{error}; trying again", "warning")
            self._loop.after(START_AGAIN_S, self._start_if_wanted)
            return
        self._channel = Channel(
            self.process.connection, self._loop.selector, self._receive, self._on_channel_closed
        )
        self.send(
            {
                "op": "configure",
                "config": to_json(self._config()),
                "life": self._cluster_run_id,
                "once_names": list(self._once_ids),
            }
        )
        self._on_start()

    def send(self, message: Message) -> None:
        """Send a message to the balancer, or drop it if no balancer is running."""
        if self._channel is not None:
            self._channel.send(message)

    def drain(self, timeout_s: float) -> None:
        """Have the balancer answer what it has accepted, and end."""
        self.send({"op": "drain", "timeout_s": timeout_s})
        if self.process is not None:
            self.process.signal(signal.SIGCONT)  # it may be frozen

    def on_exit(self) -> str | None:
        """Handle the end of the process: restart it if it is still wanted. Return an error text if
        it has failed for good or if requests were lost, else None."""
        assert self.process is not None
        cause, pid, now = self.process.exit_cause, self.process.pid, time.monotonic()
        has_failed = self.process.exit_code != 0
        if self._channel is not None:
            # The balancer may have forwarded a ``once`` request just after it reported the id.
            self._channel.read_rest()
        self.process = self._channel = self.pulse_s = None
        if not self.is_wanted:
            is_loss = has_failed and not self._was_killed
            return f"the balancer {cause}: the requests that it held are lost" if is_loss else None
        delay_s = self._policy.delay_s(
            now,
            ready_for_s=None if self._bound_at is None else now - self._bound_at,
            held_request=False,
            jitter=random.uniform(-1, 1),
        )
        if delay_s is None:
            return f"the balancer {cause} again and again"
        self.restarts += 1
        self._log(f"{cause} (pid {pid}); restarting {_in(delay_s)}, the workers go on", "warning")
        self._loop.after(delay_s, self._start_if_wanted)
        return None

    def kill(self) -> None:
        """Kill the process and do not restart it."""
        self.is_wanted = False
        self._was_killed = True
        if self.process is not None:
            self.process.kill_group()

    def _start_if_wanted(self) -> None:
        if self.is_wanted:
            self.start()

    def _receive(self, message: Message) -> None:
        match message["op"]:
            case "log":
                self._on_log(message)
            case "event":
                self._console.publish(
                    "balancer", message["text"], message["level"], **message["fields"]
                )
            case "once":
                self._keep_once_id(message["name"])
            case "pulse":
                self._pulses_missed = 0
                self.pulse_s = time.monotonic() - self._pulse_asked_at
            case "bound":
                self._bound_at = time.monotonic()
                self._pulses_missed = 0
                assert self.process is not None
                if self.restarts:
                    self._log(f"back (pid {self.process.pid})", "info")
                self._check_pulse(self.process)
                self._on_message(message)
            case _:
                self._on_message(message)

    def _keep_once_id(self, once_id: str) -> None:
        self._once_ids.pop(once_id, None)
        self._once_ids[once_id] = None
        if len(self._once_ids) > self._config().limits.once_ids_limit:
            del self._once_ids[next(iter(self._once_ids))]

    def _check_pulse(self, process: Process) -> None:
        """Ping the balancer at intervals, and kill it if it stops answering."""
        if self.process is not process:
            return
        if self._pulses_missed > PULSES_MISSED_MAX:
            self._log(f"does not respond (pid {process.pid}): killing it", "warning")
            process.kill_group()
            return
        self._pulses_missed += 1
        self._pulse_asked_at = time.monotonic()
        self.send({"op": "pulse"})
        self._loop.after(PULSE_S, lambda: self._check_pulse(process))

    def _on_log(self, message: Message) -> None:
        dropped = message.get("dropped_before")
        if dropped:
            self._log(f"{dropped} lines dropped: the launcher was busy", "warning")
        self._console.write("balancer", message["text"], message["level"], **message["fields"])

    def _on_channel_closed(self) -> None:
        """Kill the balancer after a grace period. It has closed the channel because it is ending,
        or the channel was closed because the balancer sent an invalid message."""
        process = self.process
        if process is not None:
            self._loop.after(END_GRACE_S, process.kill_group)

    def _on_output(self, line: str) -> None:
        self._console.write("balancer", f"| {line}", "error", output=True)

    def _log(self, text: str, level: str) -> None:
        self._console.write("balancer", text, level, event="balancer")


def _in(delay_s: float) -> str:
    return f"in {delay_s:.1f} s" if delay_s else "at once"
