"""Supervise the gateway for clients with a key."""

import time
from collections.abc import Callable

from balancer.control.channel import Message
from balancer.launcher.context import CANNOT_BIND, LauncherContext
from balancer.launcher.services.helper_process import HelperProcess
from balancer.process.event_loop import Alarm
from balancer.process.restart_policy import DELAY_MAX_S

SILENCE_MAX_S = 5.0
"""The gateway reports every second. After this time it is frozen, and is killed."""
STOP_GRACE_S = 3.0


class CurveProcess(HelperProcess):
    """Listens at the cluster's address in place of the balancer, if that address needs the key."""

    name = "gateway"
    module = "balancer.remote.gateway"

    def __init__(
        self,
        context: LauncherContext,
        on_listening: Callable[[], None],
        fail: Callable[[str, int], None],
    ) -> None:
        """``fail`` ends the cluster with an error and an exit code."""
        super().__init__(context)
        self._is_wanted = context.config.clients_need_key
        self.is_starting = self._is_wanted
        """True until the first process listens."""
        self._on_listening = on_listening
        self._fail = fail
        self._kill_alarm = Alarm(context.loop)

    def start(self) -> None:
        """Start the process if the cluster needs it."""
        if self._is_wanted:
            super().start()
        if self._channel is not None:
            config = self._context.config
            self._kill_alarm.set(config.startup_timeout_s, self._kill_frozen)
            self._channel.send(
                {
                    "op": "configure",
                    "bind": config.bind,
                    "key": config.key,
                    "balancer": self._context.balancer_address.removeprefix("ipc://"),
                    "max_body_bytes": config.limits.max_body_bytes,
                }
            )

    def stop(self) -> None:
        """Let the process send the last replies and end, or kill it if that takes too long."""
        self.close()
        if self._channel is not None:
            self._channel.send({"op": "stop"})
        self._kill_alarm.set(STOP_GRACE_S, super().stop)

    def _receive(self, message: Message) -> None:
        match message:
            case {"op": "serving"} if self._is_wanted:
                self._kill_alarm.set(SILENCE_MAX_S, self._kill_frozen)
                self._ready_since = self._ready_since or time.monotonic()
                if self.is_starting:
                    self.is_starting = False
                    self._on_listening()
            case {"op": "cannot_serve", "error": error} if self.is_starting:
                self.close()
                self._fail(error, CANNOT_BIND)
            case {"error": text} | {"text": text}:
                self._log(text, "warning")

    def _kill_frozen(self) -> None:
        if self._process is not None:
            self._log(f"does not respond (pid {self.pid}): killing it", "warning")
            self._process.kill_group()

    def _delay_restart(self, trouble: str, delay_s: float | None) -> float:
        self._log(f"{trouble}; restarting, and its clients connect again", "warning")
        return DELAY_MAX_S if delay_s is None else delay_s
