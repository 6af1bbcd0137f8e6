"""Start and supervise the gateway process that accepts encrypted (CURVE) client connections."""

from collections.abc import Callable

from balancer.control.channel import Message
from balancer.launcher.context import CANNOT_BIND, LauncherContext
from balancer.launcher.supervised_process import SupervisedProcess

STOP_GRACE_S = 3.0
"""Time that the gateway gets to send its last replies."""


class CurveProcess(SupervisedProcess):
    """The supervised gateway process for encrypted client connections. If the cluster's address
    needs the key, it listens there in place of the balancer."""

    name = "gateway"
    module = "balancer.remote.gateway"
    effect_of_restart = "and its clients connect again"
    missed_pings_max = 5  # it only copies bytes, so no turn of its loop is long

    def __init__(self, context: LauncherContext, on_listening: Callable[[], None]) -> None:
        super().__init__(context, is_wanted=context.config.clients_need_key)
        self._on_listening = on_listening

    def stop(self) -> None:
        self.ask_to_stop({"op": "stop"}, STOP_GRACE_S)

    def _on_started(self) -> None:
        config = self._context.config
        self.send(
            {
                "op": "configure",
                "bind": config.bind,
                "key": config.key,
                "balancer": self._context.balancer_address.removeprefix("ipc://"),
                "max_body_bytes": config.limits.max_body_bytes,
            }
        )

    def _on_ready(self) -> None:
        self._on_listening()

    def _on_message(self, message: Message) -> None:
        match message:
            case {"op": "cannot_serve", "error": error} if not self.was_ever_ready:
                self._fail_cluster(error, CANNOT_BIND)
            case {"error": text} | {"text": text}:
                self._log(text, "warning")
