"""The events that the core sets for itself, as timers. ``vocabulary.py`` explains the terms."""

from balancer.protocol.fast_dataclass import record
from balancer.protocol.vocabulary import ClientId, RequestId, StreamId, WorkerId
from balancer.router.core.events import Event


class TimerEvent(Event):
    """An event that comes from the core's own timers, and not from outside."""

    __slots__ = ()


@record
class DeadlinePassed(TimerEvent):
    """Timer: the total time of a request is over."""

    request: RequestId


@record
class QueueTimedOut(TimerEvent):
    """Timer: a request has waited ``queue_timeout`` for its first attempt."""

    request: RequestId


@record
class ResentCallsDue(TimerEvent):
    """Timer: check whether the runs have ended for which resent calls wait."""


@record
class RetryDue(TimerEvent):
    """Timer: a handler has asked for a later attempt of this request, and the delay is over."""

    request: RequestId


@record
class GraceEnded(TimerEvent):
    """Timer: a request has waited as long as it may for a dead worker to come back."""

    request: RequestId


@record
class StickyWaitEnded(TimerEvent):
    """Timer: a request has waited long enough for the usual worker of its session key."""

    request: RequestId


@record
class AttemptTimedOut(TimerEvent):
    """Timer: the attempt that this worker runs may have reached its deadline or its limit
    (``time_limits.py``). The timer is reused from one attempt to the next, so it can fire early."""

    worker: WorkerId


@record
class HangConfirmed(TimerEvent):
    """Timer: a new worker, or a worker whose event loop is blocked, has still not answered."""

    worker: WorkerId


@record
class CancelIgnored(TimerEvent):
    """Timer: a lane was told to cancel its request, and has not replied in time."""

    worker: WorkerId
    is_unneeded: bool
    """True if the request was cancelled only because no client waits for it any more, and not
    because it hangs. If the process has to be killed, this becomes ``Kill.is_unneeded``."""
    streams_end_at: float
    """The process is killed only when the requests in its other lanes have ended. A stream may
    never end, so streams put off the kill only until this time."""


@record
class SuspectsDue(TimerEvent):
    """Timer: check the suspects that are held back. Either a suspect has let other requests go
    first for long enough, or other requests need the process that was reserved for suspects."""


@record
class EjectionEnded(TimerEvent):
    """Timer: a worker that got no requests for a while, because of its failures, may get requests
    again."""

    worker: WorkerId
    after_errors: bool = False


@record
class BatchWaitEnded(TimerEvent):
    """Timer: the oldest request of this pool has waited ``batch_wait`` for a batch to fill."""

    pool: str


@record
class HedgeDue(TimerEvent):
    """Timer: check whether a request of this pool is slow enough to go to a second worker."""

    pool: str


@record
class StreamIdle(TimerEvent):
    """Timer: the client has not asked for the next chunk of its stream within ``stream_idle``."""

    client: ClientId
    stream: StreamId


@record
class IdleDue(TimerEvent):
    """Timer: check whether workers of this pool have been idle for ``scale_down_after``."""

    pool: str


@record
class IdleUnanswered(TimerEvent):
    """Timer: a worker has still not answered ``AskIdle``."""

    worker: WorkerId


@record
class DrainEndsSoon(TimerEvent):
    """Timer: the cluster is shutting down, and has too little time left to start further items."""


@record
class DrainTimedOut(TimerEvent):
    """Timer: the cluster is stopping, and the time for finishing its open requests is over."""
