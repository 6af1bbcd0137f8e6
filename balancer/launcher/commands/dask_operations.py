"""Run users' commands on workers on Dask."""

from balancer.config.pools import workers_meant
from balancer.launcher.balancer_config import BalancerConfig
from balancer.launcher.commands.worker_commands import (
    IN_TURN,
    IS_SPARE,
    CommandRefused,
    CommandResult,
    Operations,
)
from balancer.launcher.context import LauncherContext
from balancer.launcher.services.dask_process import DaskProcess
from balancer.launcher.shutdown import Shutdown
from balancer.launcher.worker_starter import WorkerStarter
from balancer.system.text.number_format import plural
from balancer.system.text.printable_text import quoted

_NO_DRAIN = "workers on Dask cannot be drained: use the command 'scale' or 'restart'"


class DaskOperations(Operations):
    """The commands of a cluster that starts its workers on Dask (``--on``)."""

    def __init__(
        self,
        context: LauncherContext,
        dask: DaskProcess,
        balancer_config: BalancerConfig,
        shutdown: Shutdown,
    ) -> None:
        super().__init__(context, balancer_config, shutdown)
        self._dask = dask

    @property
    def starter(self) -> WorkerStarter:
        return self._dask

    def drain(self, worker: str) -> CommandResult:
        self._refuse_in_shutdown()
        raise CommandRefused(_NO_DRAIN)

    def ready(self, worker: str) -> CommandResult:
        self._refuse_in_shutdown()
        raise CommandRefused(_NO_DRAIN)

    def restart(self, worker: str | None) -> CommandResult:
        is_pool = self._check_worker_or_pool(worker)
        if worker is not None and self._dask.is_spare(worker):
            return CommandResult(IS_SPARE.format(worker), False)
        self._dask.restart(worker)
        if is_pool:
            return CommandResult(f"the workers of pool {worker} are {IN_TURN}")
        if worker is not None:
            return CommandResult(f"{worker} will be replaced once its new process is ready")
        number = sum(
            max(1, sum(not self._dask.is_spare(slot) for slot in pool.slots))
            for pool in self._context.config.pools
        )
        return CommandResult(f"{plural(number, 'worker')} {IN_TURN}")

    def restart_older(self, worker: str | None, since: float) -> bool:
        self._check_worker_or_pool(worker)
        if error := self._dask.poll_restart(worker, since):
            raise CommandRefused(error)
        return error is not None

    def kill(self, worker: str, pid: int | None = None) -> CommandResult:
        # The status has no pids of workers on Dask, so no user can have chosen one.
        self._check_worker(worker)
        if self._dask.is_spare(worker) and not self._dask.has_stopping_worker(worker):
            return CommandResult(f"{worker} is down already", False)
        self._dask.send({"op": "kill", "worker": worker})
        return CommandResult(f"{worker} is killed")

    def _check_worker_or_pool(self, name: str | None) -> bool:
        """Return True if ``name`` is the name of a pool, and False if it names one worker or is
        None. Raise CommandRefused if the name is unknown, or the cluster is shutting down.
        """
        pool_of = {slot: pool.name for pool in self._context.config.pools for slot in pool.slots}
        is_pool = name is not None and workers_meant(name, pool_of) not in ([], [name])
        self._check_worker(None if is_pool else name)
        return is_pool

    def _check_worker(self, worker: str | None) -> None:
        self._refuse_in_shutdown()
        known = [slot for pool in self._context.config.pools for slot in pool.slots]
        if worker is not None and worker not in known:
            raise CommandRefused(
                f"there is no worker {quoted(worker)}; the workers are: {', '.join(known)}"
            )
