"""What a worker is busy with: one request or a batch, and how long that may take."""

from dataclasses import dataclass

from balancer.protocol.vocabulary import RequestId
from balancer.router.core.time_limits import AttemptLimits


@dataclass(slots=True)
class Assignment:
    """The request or batch that a worker is running, with its time limits."""

    requests: tuple[RequestId, ...]
    """The ids of what the worker runs: one request, or the requests of a batch in their order."""
    limits: AttemptLimits
    times_out_at: float
    """The attempt's limit, or the deadline of its requests if that comes first."""
    counts_as_sample: bool = True
    """True if the duration of this attempt goes into the pool's estimate of the time per
    request."""
    calls: tuple[bytes, ...] = ()
    """The call id of each request. By it, a resent call finds this run even if the request has
    ended."""
    has_timed_out: bool = False
    is_replaced: bool = False
    """True if this run in a lane has ignored its cancellation, so that a new process was requested
    to replace the lane's process."""
    is_abandoned: bool = False
    """True if one of the requests has ended while this run goes on. The handler must then not run
    its ``finally`` blocks when it is killed (``outcomes/unwinding.py``)."""
    fix_for_call: str = ""
    """The advice to give if the attempt takes too long. It is empty unless the call has its own
    ``try_timeout``, in which case raising the pool's limit would not help."""
