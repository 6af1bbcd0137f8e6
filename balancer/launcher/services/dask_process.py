"""The launcher's side of the Dask process: send it commands, pass on its workers' addresses."""

from pathlib import Path
from typing import Literal

from balancer.config.cluster import Config, to_json
from balancer.control.channel import Message
from balancer.control.dask_commands import DaskCommand
from balancer.launcher.context import POOL_FAILED, LauncherContext
from balancer.launcher.supervised_process import SupervisedProcess
from balancer.launcher.workers.worker_supervisor import WorkerSupervisor
from balancer.net.keys.key_file import create_key_file

STOP_MARGIN_S = 2.0


class DaskProcess(SupervisedProcess[DaskCommand, Message]):
    """The supervised process that runs workers on a Dask cluster (``--on``). They end with it."""

    name = "dask"
    module = "balancer.dask_engine.engine"
    effect_of_restart = "with new workers"

    def __init__(self, context: LauncherContext, supervisor: WorkerSupervisor) -> None:
        super().__init__(context, is_wanted=context.config.on is not None)
        self._supervisor = supervisor
        self._had_workers = False
        self._restart_errors: dict[float, str | None] = {}
        """The result for each command that waits for a restart; None while it is under way."""
        if self.is_wanted:
            key = Path(str(context.worker_key))
            create_key_file(str(key))
            context.directory.write_secret(key.name, key.read_text().strip())  # to restore it

    def scale(self) -> None:
        """Tell the Dask process the new numbers of workers in the latest configuration."""
        self._supervisor.reconfigure_balancer()
        self._send_config("scale")

    def reload(self, config: Config, waiter: float | None = None) -> None:
        """Send the project's code to the Dask machines again, and replace the workers one by
        one."""
        self._context.config = config
        self._supervisor.reconfigure_balancer()
        self._send_config("reload", waiter)

    def restart(self, worker: str | None, waiter: float | None = None) -> None:
        """Restart the named worker on Dask with its present code, or all workers with new code."""
        if worker is None:
            self.reload(self._context.config, waiter)
        else:
            self.send({"op": "restart", "worker": worker, "waiter": waiter})

    def poll_restart(self, worker: str | None, waiter: float) -> str | None:
        """Start a restart of workers on Dask, or check on it if the command ``waiter`` has asked
        before. Return None while it is under way, then its error or an empty text."""
        if waiter not in self._restart_errors:
            self._restart_errors[waiter] = None
            self.restart(worker, waiter)
        return None if self._restart_errors[waiter] is None else self._restart_errors.pop(waiter)

    def stop(self) -> None:
        """Ask the Dask process to stop its workers and end; kill it if that takes too long."""
        self.ask_to_stop({"op": "stop"}, self._context.config.stop_grace_s + STOP_MARGIN_S)

    def _on_started(self) -> None:
        self._restart_errors.clear()  # the new process is asked again
        self._send_config("start")

    def _send_config(
        self, op: Literal["start", "scale", "reload"], waiter: float | None = None
    ) -> None:
        self.send(
            {
                "op": op,
                "config": to_json(self._context.config),
                "key": self._context.worker_key,
                "project": self._context.project_path,
                "had_workers": self._had_workers,
                "waiter": waiter,
            }
        )

    def _on_message(self, message: Message) -> None:
        match message:
            case {"op": "placed", "addresses": addresses, "round": number} if self.is_wanted:
                if addresses != self._context.endpoints.placed:
                    self._context.endpoints.placed = addresses
                    self._had_workers |= any(map(any, addresses.values()))
                    self._supervisor.reconfigure_balancer()
                self._context.send_to_balancer({"op": "in_use", "round": number})
            case {"op": "restarted", "waiter": float(waiter), "error": error}:
                self._restart_errors[waiter] = error
            case {"op": "routes", "pool": pool, "routes": routes}:
                self._supervisor.on_routes(pool, tuple(routes), message["descriptions"])
            case {"op": "log", "source": source, "text": text, "level": level}:
                self._context.console.write(source, text, level, **message["fields"])
            case {"op": "failed", "error": error, "exit_code": exit_code}:
                if exit_code == POOL_FAILED:
                    self._context.console.release()
                self._fail_cluster(error, exit_code)

    def _on_failing(self, cause: str) -> None:
        if not self._had_workers:
            self._fail_cluster(f"the process for Dask {cause} again and again", POOL_FAILED)
