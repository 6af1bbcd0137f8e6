"""The fields of a worker in the cluster's status."""

from dataclasses import dataclass, field
from typing import Any

from balancer.protocol.control.balancer_protocol import WorkerFigures


@dataclass(frozen=True, kw_only=True)
class WorkerStatus:
    """One worker in ``status --json``. The fields are its keys, in their order.

    Only the code that produces a status uses this class. Its readers get a plain dict.
    """

    name: str
    pool: str
    pid: int | None = None
    old_pids: list[int | None] = field(default_factory=list)
    new_pid: int | None = None
    incarnation: int = 0
    state: str
    why: str = ""
    is_scaling: bool = False
    endpoint: str = ""
    restarts: int = 0
    served: int = 0
    errors: int = 0
    empty: int = 0
    timeout: int = 0
    died: int = 0
    garbled: int = 0
    undelivered: int = 0
    busy_ms: float = 0
    request: str | None = None
    request_age_ms: float | None = None
    running: int | None = None
    concurrency: int | None = None
    p50_ms: float | None = None
    p99_ms: float | None = None
    own_memory_bytes: int | None = None
    shared_memory_bytes: int | None = None
    last_death: str = ""
    last_death_age_s: float | None = None
    stack: str = ""

    def to_row(self, figures: WorkerFigures) -> dict[str, Any]:
        """Return this worker's entry in the status, as a dict. Each of the ``figures``, which come
        from the balancer, replaces the field of the same name. Only ``state`` and ``why`` keep
        their values, because the launcher decides these two."""
        row = {name: figures.get(name, value) for name, value in vars(self).items()}
        return row | {"state": self.state, "why": self.why}
