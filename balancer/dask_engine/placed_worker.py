"""What the engine knows of one worker process."""

import time
from dataclasses import dataclass, field
from itertools import count
from typing import Any

from balancer.dask_engine.host import Host
from balancer.dask_engine.project_code import Version
from balancer.launcher.workers.worker_arguments import limit_arguments

_ids = count(1)


@dataclass(eq=False)
class PlacedWorker:
    """A worker process on a host, from the command that starts it until its end."""

    pool: str
    number: int
    host: Host
    version: Version
    id: int = field(default_factory=lambda: next(_ids))
    address: str = ""
    """Empty until it is ready."""
    started_at: float = field(default_factory=time.monotonic)
    seen_at: float = field(default_factory=time.monotonic)
    """When it was started, got ready, or was last in use by the balancer."""
    ready_at: float = 0.0
    is_blameless: bool = False
    """True if it ends because of a request or a command. Its replacement needs no backoff."""
    is_in_use: bool = False
    needs_successor: bool = False
    listed_in_round: int = 0
    """The latest round in which the balancer got its address."""
    is_stopping: bool = False
    error: str = ""
    """Why it could not start."""
    has_unknown_handler: bool = False

    @property
    def name(self) -> str:
        return f"{self.pool}-{self.number}"

    def send(self, op: str, **fields: Any) -> None:
        self.host.send(op, id=self.id, **fields)

    def start(self) -> None:
        """Start the process. The host must have the code."""
        config = self.version.config
        pool = next(pool for pool in config.pools if pool.name == self.pool)
        self.send(
            "start",
            version=self.version.id,
            import_path=self.version.import_path,
            arguments=[pool.handler, "--name", self.name, *limit_arguments(config)],
            variables=pool.variables_of(self.number) | {"WORKER_NUMBER": str(self.number)},
            stop_grace_s=config.stop_grace_s,
        )

    def stop(self) -> None:
        if not self.is_stopping:
            self.is_stopping = True
            self.send("stop")
