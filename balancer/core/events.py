"""The inputs (events) and the outputs (actions) of the balancer's decision logic."""

from collections.abc import Mapping
from dataclasses import field
from enum import StrEnum
from typing import NamedTuple, NewType

from balancer.core.default_limits import Limits
from balancer.core.fast_dataclass import record
from balancer.core.pool_settings import PoolSettings

RequestId = NewType("RequestId", int)
ClientId = NewType("ClientId", bytes)
StreamId = bytes | str
"""The client's own id for a stream. It is unique among the streams of one connection."""


class WorkerId(NamedTuple):
    """Identifies a worker process: the worker's name (slot), and a number that restarts raise."""

    slot: str
    incarnation: int
    lane: int = 0
    """From 1, one of the lanes of a worker with ``--concurrency``. 0 is the process itself."""


class Outcome(StrEnum):
    """The kind of a worker's reply: an answer, declined, invalid, expired and so on."""

    ANSWER = "answer"
    EMPTY = "empty"
    """The handler declined the request, which is for another handler."""
    NOTHING = "nothing"
    """The handler returned None, but returns values for other requests. It declined, too."""
    DONE = "done"
    """The handler never returns a value, and has done its work."""
    GARBLED = "garbled"
    EXPIRED = "expired"
    """The worker refused: the attempt's time was over before the handler was called."""
    RETRY = "retry"
    """The handler could not do its work now, and asks for another attempt later."""


class Batching(StrEnum):
    """How a worker handles several requests in one message."""

    NONE = "none"
    """It does not support that."""
    EACH = "each"
    """It calls its handler once for each request, in their order."""
    WHOLE = "whole"
    """It calls its handler once for all requests."""


class Sticky(StrEnum):
    """Whether a request with a session key was answered by that key's usual worker."""

    HIT = "hit"
    """The key's home: the first of all workers of the pool in the key's own order."""
    MOVED = "moved"
    """Another one."""


class AttemptFailure(StrEnum):
    """Why an attempt failed. Clients get these words in ``tried``."""

    UNDELIVERED = "undelivered"
    EMPTY = "empty"
    GARBLED = "garbled"
    TIMEOUT = "timeout"
    DIED = "died"
    RETRY = "retry"
    """The handler has asked for a later attempt."""
    HEDGED = "hedged"
    """Not a failure: the worker was slow, so another one got the request, too."""


class Reason(StrEnum):
    """Why a request was refused. Clients get these words in ``reason``."""

    MALFORMED = "malformed"
    TOO_LARGE = "too_large"
    NO_ROUTE = "no_route"
    CLIENT_LIMIT = "client_limit"
    DUPLICATE = "duplicate"
    POISONED = "poisoned"
    EXHAUSTED = "exhausted"
    NO_WORKERS = "no_workers"
    QUEUE_FULL = "queue_full"
    QUEUE_TIMEOUT = "queue_timeout"
    RETRY_BUDGET = "retry_budget"
    DRAINING = "draining"
    DEADLINE = "deadline"
    STREAM_OVER = "stream_over"


STATUS: dict[Reason, int] = {
    Reason.MALFORMED: 400,
    Reason.TOO_LARGE: 413,
    Reason.NO_ROUTE: 404,
    Reason.CLIENT_LIMIT: 429,
    Reason.DUPLICATE: 409,
    Reason.POISONED: 500,
    Reason.EXHAUSTED: 503,
    Reason.NO_WORKERS: 503,
    Reason.QUEUE_FULL: 503,
    Reason.QUEUE_TIMEOUT: 503,
    Reason.RETRY_BUDGET: 503,
    Reason.DRAINING: 503,
    Reason.DEADLINE: 504,
    Reason.STREAM_OVER: 503,
}
CHUNK_STATUS = 206
"""The status of a reply with one chunk of a stream. The client can ask for the next one."""
END_STATUS = 204
"""The status of the reply that ends a stream. It has no value."""


@record
class WorkerReply:
    """A worker's reply to one request: its kind, its status, and its value or error text."""

    outcome: Outcome
    status: int = 200
    value: bytes | memoryview = b""
    error: str = ""


@record
class RetryLater(WorkerReply):
    """The reply of a worker whose handler asks for a later attempt."""

    delay_s: float = 0.0
    """When to ask again. 0: the core decides."""


@record
class FailedAttempt:
    """An attempt that did not bring the answer."""

    worker: str
    why: AttemptFailure
    took_s: float


# --- events: what happened -------------------------------------------------------------------


@record
class RequestArrived:
    request: RequestId
    client: ClientId
    size_bytes: int = 0
    timeout_s: float | None = None
    try_timeout_s: float | None = None
    once: bool = False
    priority: int = 1
    id: bytes | str | None = None
    """The client's own id for it. A repeated request that is marked ``once`` is recognized by
    it."""
    route: str | None = None
    """Decides which pools serve the request, if pools have routes."""
    sender: bytes = b""
    """Tells apart what takes turns within one connection: the clients behind a proxy, and each
    ``map``."""
    key: str | None = None
    """Requests with the same key go to the same worker, if possible."""
    exclusive: bool = False
    """True if the request may run again, but only after its earlier run has ended."""
    outer: int | None = None
    """For an *inner call*: the request of this balancer whose handler has sent it."""
    stream: StreamId | None = None
    """Set if the client takes the result in chunks, should the handler yield them."""
    is_item: bool = False
    """True for one of many jobs, as of a ``map``. Its timeout begins when its work begins."""


@record
class RequestsArrived:
    """Several requests arrived together. They are handled in order, but some may share a batch."""

    arrivals: tuple[RequestArrived, ...]


@record
class RequestUnreadable:
    """A message with an invalid envelope or header arrived. The client gets an error reply."""

    request: RequestId
    client: ClientId
    error: str


@record
class OnceIdsRestored:
    """Event: the ids of at-most-once requests that may have run before the balancer restarted,
    oldest first. It must come before the first request."""

    ids: tuple[bytes | str, ...]


@record
class RequestCancelled:
    """A client has cancelled its request."""

    request: RequestId
    stops_work: bool = True
    """False if a worker that has begun may finish, as after a client's disconnect."""


@record
class RequestsRecalled:
    """A client wants back its requests that wait and have not run, to send them elsewhere."""

    client: ClientId


@record
class ClientGone:
    client: ClientId


@record
class ChunkAsked:
    """A client asks for the next chunk of its stream. This is a request of its own, which only the
    worker of the stream can answer."""

    arrival: RequestArrived
    stream: StreamId
    may_be_silent: bool = False
    """True if the chunk may take until the deadline, as long as the worker's event loop runs."""


@record
class StreamClosed:
    """A client needs no further chunk of its stream."""

    client: ClientId
    stream: StreamId
    is_delivered: bool = False
    """True if the client has the whole response, so the reports show the stream as answered."""


@record
class StreamKept:
    """A client is still busy with the last chunk of its stream, and will ask for more."""

    client: ClientId
    stream: StreamId


@record
class SlotAdded:
    """Event: a pool has a new place (slot) for a worker, with or without a process yet."""

    slot: str
    pool: str
    is_ours: bool = True
    """True if our launcher can kill the worker, and restarts it after that."""


@record
class SlotRemoved:
    """Event: a worker's place in its pool was removed at once, so its running attempts fail."""

    slot: str


@record
class SlotRetired:
    """Event: a pool needs this worker no more. It finishes its requests and gets no new ones."""

    slot: str


@record
class SlotVacated:
    """Event: this process finishes its requests and gets no new ones. Its slot stays, and gets the
    next process after this one has ended."""

    worker: WorkerId


@record
class SlotSpare:
    """Event: a slot of a pool with a range has no worker, and gets one when the core asks."""

    slot: str
    pool: str
    is_free: bool = True
    """False while its last process still exits."""


@record
class IdleAnswered:
    """Event: a worker has answered ``AskIdle``."""

    worker: WorkerId
    background_work: str = ""
    """A text for the log that names a task or a thread. Empty if the worker has none."""


@record
class Reconfigured:
    """The configuration was reloaded: these are the new limits, and the pools in their order."""

    limits: Limits
    pools: tuple[str, ...]
    settings: Mapping[str, PoolSettings] = field(default_factory=dict)
    """The settings of pools. Pools that are not named here have the defaults."""


@record
class WorkerConnected:
    """A new worker process is alive, but gets no requests until it has answered a first ping."""

    worker: WorkerId
    beside_older: bool = False
    """True if the older process lives on until this one is ready. Otherwise it is dead."""
    host: str = field(default="", compare=False)
    """The machine of a worker that is reached over the network."""
    has_supervisor: bool = False
    """True for a worker with a key. Its own supervisor kills it when ``remaining_s`` is over."""
    takes_kill_orders: bool = False
    """True if that supervisor also carries out a ``Kill``. An older one does not."""


@record
class WorkerReady:
    """Event: a worker has answered its first ping with what it supports, and can take requests."""

    worker: WorkerId
    batching: Batching = Batching.NONE
    task_timeouts_s: Mapping[str, float] | None = None
    """The ``try_timeout`` of its tasks by method. The name is empty for a plain function."""
    lanes: int = 1
    """How many requests it takes at once."""
    task_retries: Mapping[str, int] | None = None
    """The ``retries`` of its tasks, by the same names. The worker itself enforces them."""


@record
class WorkerLost:
    """Event: a worker has died or cannot be reached."""

    worker: WorkerId
    cause: str = ""
    """A text for the log. The core does not read it."""
    undelivered: bool = False
    """True if the worker's current attempt certainly never reached it."""
    is_silent: bool = False
    """True if its host has stopped answering. That is no evidence against its request."""
    undelivered_lanes: tuple[int, ...] = ()
    """The same as ``undelivered``, for a worker with lanes."""
    is_over_memory: bool = False
    """True if it was killed for its memory. That is a death like any other, which errors name."""


@record
class WorkerBlocked:
    """Event: the event loop of a worker with lanes has not answered for ``blocked_s``."""

    worker: WorkerId
    lane: int = 0
    """The lane whose request blocks the loop; 0 if that is not known."""
    blocked_s: float = 0.0


@record
class WorkerUnblocked:
    """Event: the blocked event loop of a worker runs again."""

    worker: WorkerId


@record
class WorkerClosing:
    """Event: a worker with lanes takes no further request, and ends after those that it has."""

    worker: WorkerId


@record
class ReplyArrived:
    worker: WorkerId
    reply: WorkerReply
    took_s: float | None = None
    """How long the work took, as the worker measured it, if it was asked to."""


@record
class ChunkArrived:
    """Event: a worker sent the next chunk of a streamed result (CHUNK_STATUS), or says that there
    is no more (END_STATUS)."""

    worker: WorkerId
    reply: WorkerReply
    is_progress: bool = False
    """True if a lane has sent more of a response whose length is known."""


@record
class BatchReplied:
    """The worker's replies to its batch, one for each request and in their order."""

    worker: WorkerId
    replies: tuple[WorkerReply, ...]
    took_s: float | None = None
    """How long the work took, as the worker measured it, without the way there and back."""


@record
class DrainStarted:
    """The cluster begins to stop. It takes no new requests, and refuses those that are still open
    after ``timeout_s``."""

    timeout_s: float


# --- timers: events that the core sets for itself ---------------------------------------------


@record
class DeadlinePassed:
    request: RequestId


@record
class QueueTimedOut:
    request: RequestId


@record
class RetryDue:
    """Timer: the delay is over after which a handler asked to get the request again."""

    request: RequestId


@record
class GraceEnded:
    """Timer: a request has waited as long as it may for a dead worker to come back."""

    request: RequestId


@record
class StickyWaitEnded:
    """Timer: a request has waited long enough for the usual worker of its session key."""

    request: RequestId


@record
class AttemptTimedOut:
    """Timer: an instant of the attempt that a worker now runs may have come."""

    worker: WorkerId


@record
class HangConfirmed:
    """Timer: a new worker, or one whose event loop is blocked, has still not answered."""

    worker: WorkerId


@record
class CancelIgnored:
    """Timer: a lane has not replied to its ``Cancel``."""

    worker: WorkerId
    is_unneeded: bool
    streams_end_at: float
    """Streams may never end, so they keep the process alive only until then."""


@record
class SuspectsDue:
    """Timer: a suspect has let others go first for long enough, or they have waited for it."""


@record
class EjectionEnded:
    worker: WorkerId
    after_errors: bool = False


@record
class BatchWaitEnded:
    """Timer: the oldest request of this pool has waited ``batch_wait`` for a batch to fill."""

    pool: str


@record
class HedgeDue:
    """Timer: check whether a request of this pool is slow enough to go to a second worker."""

    pool: str


@record
class StreamIdle:
    """Timer: the client has not asked for the next chunk of its stream within ``stream_idle``."""

    client: ClientId
    stream: StreamId


@record
class IdleDue:
    """Timer: check whether workers of this pool have been idle for ``scale_down_after``."""

    pool: str


@record
class IdleUnanswered:
    """Timer: a worker has still not answered ``AskIdle``."""

    worker: WorkerId


@record
class DrainTimedOut:
    pass


TimerEvent = (
    DeadlinePassed
    | QueueTimedOut
    | GraceEnded
    | RetryDue
    | StickyWaitEnded
    | AttemptTimedOut
    | HangConfirmed
    | CancelIgnored
    | SuspectsDue
    | EjectionEnded
    | BatchWaitEnded
    | HedgeDue
    | StreamIdle
    | IdleDue
    | IdleUnanswered
    | DrainTimedOut
)
Event = (
    RequestArrived
    | RequestsArrived
    | RequestUnreadable
    | OnceIdsRestored
    | RequestCancelled
    | RequestsRecalled
    | ClientGone
    | ChunkAsked
    | StreamClosed
    | StreamKept
    | SlotAdded
    | SlotRemoved
    | SlotRetired
    | SlotVacated
    | SlotSpare
    | IdleAnswered
    | Reconfigured
    | WorkerConnected
    | WorkerReady
    | WorkerLost
    | WorkerBlocked
    | WorkerUnblocked
    | WorkerClosing
    | ReplyArrived
    | ChunkArrived
    | BatchReplied
    | DrainStarted
    | TimerEvent
)


# --- actions: what to do, in this order --------------------------------------------------------


@record
class Forward:
    """Send the request to the worker. If that is impossible, report
    WorkerLost(undelivered=True)."""

    worker: WorkerId
    request: RequestId
    attempt: int
    remaining_s: float
    """The time until the worker is given up."""
    expires_at: float
    """The worker must not begin after this instant."""
    wants_time: bool = False
    """True if the worker is to measure how long the work takes, without the way there and back."""
    declined: int = 0
    """How many earlier attempts did no work, so that the worker need not count them as runs."""
    is_until_deadline: bool = field(default=False, compare=False)
    """True if the request is over after ``remaining_s``. A remote supervisor that ends the run then
    lets it unwind."""


@record
class ForwardBatch:
    """Send these requests, two or more, to their worker in one message and in this order."""

    worker: WorkerId
    forwards: tuple[Forward, ...]


@record
class Hedge:
    """Send the request to another worker, too, because its first one is slow. The first answer
    counts."""

    forward: Forward
    slow_worker: WorkerId
    slow_s: float
    """How long the first worker has had the request."""
    arrived_at: float = field(default=0.0, compare=False)


@record
class Continue:
    """Ask the worker of a stream for its next chunk. If that is impossible, report WorkerLost."""

    forward: Forward


@record
class CloseStream:
    """Have the worker end its stream and reply with END_STATUS. If that is impossible, report
    WorkerLost."""

    worker: WorkerId
    remaining_s: float | None = None
    """The time until the worker is given up. None: its supervisor has a fixed limit."""


@record
class Answer:
    """Action: send a worker's reply to the client, which ends the request."""

    request: RequestId
    worker: WorkerId
    reply: WorkerReply
    attempts: int
    tried: tuple[FailedAttempt, ...]
    arrived_at: float = field(default=0.0, compare=False)
    """For observers: when the request arrived."""
    started_at: float = field(default=0.0, compare=False)
    """For observers: when the worker got the request."""
    sticky: Sticky | None = None
    """Set if the request has a key."""
    route: str | None = field(default=None, compare=False)
    """For observers: the route of the request."""


@record
class Refuse:
    """Tell the client that it gets no answer, and why. The request is over."""

    request: RequestId
    reason: Reason
    attempts: int = 0
    tried: tuple[FailedAttempt, ...] = ()
    may_have_run: bool = False
    retry_after_s: float | None = None
    detail: str = ""
    """A hint for people. Nothing depends on its words."""
    arrived_at: float = field(default=0.0, compare=False)
    is_overload: bool = False
    """True if the request was shed because its pool is behind. The reason is QUEUE_FULL."""


@record
class Forget:
    """Delete what is stored for the request. Its client has disconnected or cancelled it, so no
    reply is sent."""

    request: RequestId
    arrived_at: float = field(default=0.0, compare=False)
    is_cancelled: bool = False
    """True if the client has cancelled the request. Otherwise it has disconnected."""


@record
class Kill:
    """Action: kill a worker that hangs in a request or in its first ping, and log its stack.

    The core treats the worker as dead from now on. Otherwise a late reply could free it, and it
    would be killed with its next request.
    """

    worker: WorkerId
    requests: tuple[RequestId, ...]
    is_unneeded: bool = False
    """True if the worker need not hang, but no client waits for this request any more: it was
    cancelled, or others took as long."""
    task_timeout_s: float | None = None
    """Set if the worker has exceeded this ``try_timeout`` of its task."""
    is_blocked: bool = False
    """True for a worker with lanes whose event loop is blocked."""
    may_unwind: bool = False
    """True if the handler may run its ``finally`` blocks first (``outcomes/unwinding.py``)."""


@record
class Cancel:
    """Action: cancel the request in a lane, where a worker without lanes would be killed. The lane
    is taken until the worker replies in it, and that reply is dropped."""

    worker: WorkerId
    requests: tuple[RequestId, ...]
    is_unneeded: bool = False
    task_timeout_s: float | None = None
    is_blocked: bool = False
    """True if the event loop is blocked, so that the request need not be slow by itself."""


@record
class Replace:
    """Action: start a replacement for a worker that has been busy for too long. The slow worker may
    finish its request, but gets no more once the replacement is ready."""

    worker: WorkerId
    requests: tuple[RequestId, ...]


@record
class WorkerFailing:
    """Action: replace a worker whose handler keeps failing where others succeed, or keeps hanging
    in its lanes, if our launcher started it."""

    worker: WorkerId
    errors: int
    """How many in a row."""
    is_ours: bool
    is_repeat: bool = False
    """True if the worker is such a replacement and has never succeeded. It is not replaced."""
    has_hung: bool = False
    """True if the requests have hung, False if the handler has raised."""
    will_be_killed: bool = False
    """True if the remote supervisor of the worker gets a ``Kill`` once its requests have ended."""


@record
class Released:
    """Action: disconnect from an idle, unneeded worker, and stop it if the cluster started it."""

    worker: WorkerId


@record
class StartWorker:
    """Action: have the launcher start a worker in a spare slot."""

    slot: str


@record
class AskIdle:
    """Action: ask an idle worker whether it has background work. It gets no request until
    ``IdleAnswered``. If that is impossible, report WorkerLost."""

    worker: WorkerId


@record
class StopWorker:
    """Action: have the launcher make the slot of an idle worker spare. ``Released`` follows."""

    worker: WorkerId


@record
class Ejected:
    """A notice for logs and metrics: the worker gets no requests for a time, after failures in a
    row."""

    worker: WorkerId
    duration_s: float
    after_errors: bool = False
    """True if the attempts ended with errors of the handler."""


@record
class Readmitted:
    """A notice for logs and metrics: a worker that was paused for failures gets requests again."""

    worker: WorkerId
    after_errors: bool = False


@record
class AttemptFailed:
    """A notice for logs and metrics: an attempt ended without an answer."""

    worker: WorkerId
    request: RequestId
    attempt: int
    why: AttemptFailure
    took_s: float
    arrived_at: float = field(default=0.0, compare=False)
    is_overdue: bool = False
    """True if the attempt has timed out, but the worker continues and may still answer."""
    has_other_attempt: bool = False
    """True if the request was hedged and the other worker still has it."""


@record
class ReplyDropped:
    """A notice for logs and metrics: a reply came too late to be used."""

    worker: WorkerId
    request: RequestId
    started_at: float = field(default=0.0, compare=False)


Action = (
    Forward
    | ForwardBatch
    | Hedge
    | Continue
    | CloseStream
    | Answer
    | Refuse
    | Forget
    | Kill
    | Cancel
    | Replace
    | WorkerFailing
    | Released
    | StartWorker
    | AskIdle
    | StopWorker
    | Ejected
    | Readmitted
    | AttemptFailed
    | ReplyDropped
)
