"""What the launcher tells the HTTP gateway: the address of the balancer, the pools, the limits."""

from typing import Any

from balancer.control.channel import Message
from balancer.launcher.context import Fail, LauncherContext
from balancer.launcher.services.web_process import WebProcess
from balancer.launcher.workers.worker_supervisor import WorkerSupervisor


class HttpProcess(WebProcess):
    """The process that passes HTTP requests on to the balancer."""

    name = "http"
    module = "balancer.web.gateway"
    flag = "--http"
    stop_grace_s = 2.0

    def __init__(self, context: LauncherContext, supervisor: WorkerSupervisor, fail: Fail) -> None:
        super().__init__(context, context.config.http, fail)
        self._supervisor = supervisor
        self._is_draining = False
        self._told: Message = {}
        """The latest description of the cluster that was sent."""

    def configuration(self) -> Message:
        self._told = self._cluster()
        return {
            "name": self._context.config.name,
            "bind": self._context.balancer_address,
            "import_path": [*self._context.import_path],
            "cluster": self._told,
            "is_draining": self._is_draining,
        }

    def update(self) -> None:
        """Tell the gateway which pools, routes and limits there are, if that has changed."""
        if self.pid is not None and self._told != (cluster := self._cluster()):
            self._told = cluster
            self.send({"op": "update", "cluster": cluster})

    def drain(self) -> None:
        """Have new requests refused, because the cluster is about to stop."""
        if not self._is_draining:
            self._is_draining = True
            self.send({"op": "drain"})

    def _cluster(self) -> Message:
        config = self._supervisor.config_with_routes()
        loading = self._supervisor.loading_pools
        pools: list[dict[str, Any]] = []
        for pool, configured in zip(config.pools, self._context.config.pools, strict=True):
            is_ready = pool.name not in loading
            pools.append(
                {
                    "name": pool.name,
                    "handler": pool.handler,
                    "routes": [*pool.routes] if is_ready else [*configured.routes],
                    "is_ready": is_ready,
                }
            )
        return {
            "pools": pools,
            "deadline_s": config.limits.deadline_s,
            "deadline_max_s": config.limits.deadline_max_s,
            "max_body_bytes": config.limits.max_body_bytes,
            "queue_limit_bytes": config.limits.queue_limit_bytes,
        }
