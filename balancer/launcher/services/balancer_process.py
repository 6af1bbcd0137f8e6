"""Start and configure the balancer process, log its messages, and store at-most-once ids."""

import os
from collections.abc import Callable

from balancer.config.cluster import Config, to_json
from balancer.control.balancer_protocol import Command, Configure, LogLine, PassedOn, Report
from balancer.launcher.context import CANNOT_BIND, POOL_FAILED, LauncherContext
from balancer.launcher.supervised_process import SupervisedProcess
from balancer.process.child_process import Process


class BalancerProcess(SupervisedProcess[Configure | Command, Report]):
    """The supervised balancer process. ``is_wanted`` is False once the cluster is shutting down.

    Messages sent while it is down are lost. ``on_start`` is therefore called for each new process,
    and sends all that this must know.

    The launcher keeps the ids of ``once`` requests that a balancer gave to workers, because the
    next balancer must refuse them. The ids are lost when the launcher ends. Clients therefore learn
    the id of this cluster run (``life``), and send no ``once`` request again to a cluster with
    another id.
    """

    name = "balancer"
    log_event = "balancer"
    module = "balancer.server"
    effect_of_restart = "the workers go on"
    missed_pings_max = 5  # no turn of its loop is long, and every request waits for it
    backoff_max_s = 1.0

    def __init__(
        self,
        context: LauncherContext,
        config: Callable[[], Config],
        on_message: Callable[[PassedOn], None],
        on_start: Callable[[], None],
    ) -> None:
        super().__init__(context)
        self._config = config
        self._pass_on = on_message
        self._on_start = on_start
        self._cluster_run_id = os.urandom(8).hex()
        self._once_ids: dict[str, None] = {}
        """Ids of the latest ``once`` requests, oldest first."""
        self._was_killed = False
        context.console.feed.on_watched = self._send_watch_state

    def kill(self) -> None:
        self._was_killed = True
        super().kill()

    def _on_started(self) -> None:
        self.send(
            {
                "op": "configure",
                "config": to_json(self._config()),
                "life": self._cluster_run_id,
                "once_names": list(self._once_ids),
            }
        )
        self._send_watch_state()
        self._on_start()

    def _send_watch_state(self) -> None:
        self.send({"op": "watch", "is_watched": self._context.console.feed.is_watched})

    def _on_ended(self, process: Process) -> None:
        if not self.is_wanted and process.exit_code != 0 and not self._was_killed:
            loss = "the requests that it held are lost"
            self._fail_cluster(f"the balancer {process.exit_cause}: {loss}", POOL_FAILED)

    def _on_failing(self, cause: str) -> None:
        if not self.was_ever_ready:
            self._fail_cluster(f"the balancer cannot start: {cause} again and again", POOL_FAILED)

    def _on_message(self, message: Report) -> None:
        match message["op"]:
            case "log" | "event":
                self._write(message)
            case "once":
                self._keep_once_id(message["name"])
            case "cannot_bind":
                if self.was_ever_ready:
                    self._log_trouble(message["error"])
                else:
                    self._fail_cluster(message["error"], CANNOT_BIND)
            case _:
                self._pass_on(message)

    def _write(self, line: LogLine) -> None:
        console = self._context.console
        if line["op"] == "event":
            console.publish("balancer", line["text"], line["level"], **line["fields"])
            return
        if "dropped_before" in line:
            self._log(f"{line['dropped_before']} lines dropped: the launcher was busy", "warning")
        console.write("balancer", line["text"], line["level"], **line["fields"])

    def _keep_once_id(self, once_id: str) -> None:
        self._once_ids.pop(once_id, None)
        self._once_ids[once_id] = None
        if len(self._once_ids) > self._context.config.limits.once_ids_limit:
            del self._once_ids[next(iter(self._once_ids))]
