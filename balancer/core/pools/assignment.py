"""What a worker is busy with: one request or a batch, and how long that may take."""

from dataclasses import dataclass

from balancer.core.events import RequestId
from balancer.core.time_limits import AttemptLimits, Instants


@dataclass(slots=True)
class Assignment:
    """The request or batch that a worker is running, with its time limits."""

    requests: tuple[RequestId, ...]
    """One request, or those of a batch in their order."""
    limits: AttemptLimits
    instants: Instants
    counts_as_sample: bool = True
    """True if the time that this takes counts for the estimated time per request."""
    longest_s: float = 0.0
    """The pool's longest job when the attempt began."""
    late_s: float | None = None
    """Set when the attempt has timed out: how late the balancer has noticed that."""
    is_replaced: bool = False
    """True if another process was requested for the worker's slot. The worker may finish."""

    @property
    def has_timed_out(self) -> bool:
        return self.late_s is not None
