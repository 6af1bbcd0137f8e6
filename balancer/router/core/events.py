"""The inputs of the balancer's decision logic: what has happened. ``vocabulary.py`` explains the
terms."""

from collections.abc import Mapping
from dataclasses import field

from balancer.protocol.default_limits import ITEMS_SHARE_OF_DRAIN, Limits
from balancer.protocol.fast_dataclass import record
from balancer.protocol.pool_settings import PoolSettings
from balancer.protocol.vocabulary import (
    Batching,
    ClientId,
    Exit,
    RequestId,
    StreamId,
    WorkerId,
    WorkerReply,
)


class Event:
    """Something that has happened. ``Dispatcher`` has a handler for each subclass."""

    __slots__ = ()


@record
class RequestArrived(Event):
    """Event: a client has sent a request. The core gets its options, but not its payload."""

    request: RequestId
    client: ClientId
    size_bytes: int = 0
    timeout_s: float | None = None
    """The total time that the client allows, or None for the cluster's ``deadline``."""
    try_timeout_s: float | None = None
    """The time that the client allows for each attempt, or None for the pool's ``try_timeout``."""
    once: bool = False
    """True if the request must never run twice."""
    priority: int = 1
    """0 is high, 1 is normal, and 2 is low."""
    id: bytes | str | None = None
    """For a request that is marked ``once``: a digest of the id that the client has given to it. If
    the request is sent again, the balancer recognizes the duplicate by this value."""
    route: str | None = None
    """The name by which the client selects a handler. It decides which pools serve the request, if
    the pools have routes."""
    sender: bytes = b""
    """Tells apart the sources of requests that share one connection: the clients behind a proxy, or
    several calls of ``map``. In the queue, these senders take turns."""
    key: str | None = None
    """The session key. Requests with the same key go to the same worker, if possible."""
    exclusive: bool = False
    """True if the request may run again, but only after its earlier run has ended."""
    outer: int | None = None
    """For an inner call, the number of its outer request."""
    stream: StreamId | None = None
    """The client's id for the stream, if the client accepts a result in chunks. Whether the result
    really is a stream depends on the handler."""
    is_item: bool = False
    """True if the request is an item."""
    module: str | None = None
    """Where the function that ``route`` names is defined, if the client has the function itself: a
    module, followed by the class for a method."""
    only_lengthens: bool = False
    """True if ``try_timeout_s`` counts only where it is longer than the pool's, so that the client
    cannot have a healthy worker killed."""
    call: bytes = b""
    """The client's id for the call, which stays the same if it sends the call again. It may be
    empty."""
    resent: int = 0
    """How often the client has sent this call before, without getting its answer."""


@record
class RequestsArrived(Event):
    """Event: several requests have arrived together. They are handled in order, and some of them
    may be sent to a worker as one batch."""

    arrivals: tuple[RequestArrived, ...]


@record
class RequestUnreadable(Event):
    """Event: a message with an invalid envelope or header has arrived. The client gets an error
    reply."""

    request: RequestId
    client: ClientId
    error: str


@record
class OnceIdsRestored(Event):
    """Event: these are the ids of the at-most-once requests that may have run before the balancer
    restarted, oldest first. The event must come before the first request."""

    ids: tuple[bytes | str, ...]


@record
class RunsInherited(Event):
    """Event: workers may still run these calls, which they have got from an earlier balancer. The
    event must come before the first request, and again whenever such runs have ended."""

    calls: frozenset[bytes]


@record
class RequestCancelled(Event):
    """Event: a client has cancelled its request."""

    request: RequestId
    stops_work: bool = True
    """True if a worker that runs the request is to be stopped. False if that worker may finish, as
    it does when a client disconnects."""


@record
class RequestsRecalled(Event):
    """Event: a client asks the balancer to give back its requests that are waiting and have not
    run, so that the client can send them elsewhere."""

    client: ClientId


@record
class ClientGone(Event):
    """Event: a client has disconnected."""

    client: ClientId


@record
class ChunkAsked(Event):
    """Event: a client asks for the next chunk of its stream. This is a request of its own, which
    only the worker of the stream can answer."""

    arrival: RequestArrived
    stream: StreamId
    may_be_silent: bool = False
    """True if the stream may rightly send nothing for a long time, because it waits for events. The
    chunk may then take until the deadline, as long as the worker's event loop runs."""


@record
class StreamClosed(Event):
    """Event: a client needs no further chunk of its stream."""

    client: ClientId
    stream: StreamId
    is_delivered: bool = False
    """True if the client has received the whole response. The reports then show the stream as
    answered, and not as cancelled."""


@record
class StreamKept(Event):
    """Event: a client is still busy with the latest chunk of its stream, and will ask for more. The
    stream must not be ended as idle."""

    client: ClientId
    stream: StreamId


@record
class SlotAdded(Event):
    """Event: a pool has a new slot, whose process may not have started yet."""

    slot: str
    pool: str
    is_ours: bool = True
    """True if our launcher starts the worker, and so can kill and restart it."""


@record
class SlotRemoved(Event):
    """Event: a slot was removed without waiting for its worker, whose running attempts fail."""

    slot: str
    keeps_trying: bool = False
    """True if the slot's processes fail to start, and the launcher goes on starting new ones."""


@record
class EndpointsLoading(Event):
    """Event: tells which workers at endpoints are known to be starting. ``slots`` maps the slot of
    each such endpoint to True if a process is starting there, and otherwise to False. Items may
    wait for a starting worker without a deadline."""

    slots: Mapping[str, bool]


@record
class SlotRetired(Event):
    """Event: a pool does not need this slot any more. Its worker finishes the requests that it has,
    and gets no new ones."""

    slot: str


@record
class SlotVacated(Event):
    """Event: this process is to finish the requests that it has, and gets no new ones. Its slot
    stays in the pool, and gets a new process only after this process has ended."""

    worker: WorkerId


@record
class SlotSpare(Event):
    """Event: a slot of a pool with a range has no worker. The launcher starts a worker there when
    the core asks for one with ``StartWorker``."""

    slot: str
    pool: str
    is_free: bool = True
    """False while the slot's last process is still exiting, so that no new process can start
    yet."""


@record
class IdleAnswered(Event):
    """Event: a worker has answered ``AskIdle``."""

    worker: WorkerId
    background_work: str = ""
    """The name of a task or thread that still runs in the worker, as a text for the log. It is
    empty if the worker has no background work."""


@record
class Reconfigured(Event):
    """Event: the configuration was reloaded. These are the new limits, and the names of the pools
    in the order in which they are asked."""

    limits: Limits
    pools: tuple[str, ...]
    settings: Mapping[str, PoolSettings] = field(default_factory=dict)
    """The settings of each pool, by its name. A pool that is missing here has the defaults."""


@record
class WorkerConnected(Event):
    """Event: a new worker process is alive. It gets no requests until ``WorkerReady``."""

    worker: WorkerId
    beside_older: bool = False
    """True if the slot's older process goes on working until the new process is ready. False if the
    older process is dead."""
    host: str = field(default="", compare=False)
    """The worker's machine, if the worker is reached over the network. Otherwise empty."""
    has_supervisor: bool = False
    """True for a remote worker that was started with a key for encryption. Such a worker has a
    supervisor process of its own, which kills it when ``Forward.remaining_s`` is over."""
    takes_kill_orders: bool = False
    """True if the worker's supervisor also carries out a ``Kill`` action. On Dask it does
    not."""


@record
class WorkerReady(Event):
    """Event: a worker can take requests. Usually it has answered a first ping with what it
    supports. A worker at an endpoint may be ready without a ping, and then has the defaults."""

    worker: WorkerId
    batching: Batching = Batching.NONE
    task_timeouts_s: Mapping[str, float] | None = None
    """The ``@task(try_timeout=…)`` of the worker's functions, by method name. If the handler is a
    plain function, its name here is the empty string."""
    lanes: int = 1
    """How many requests the worker takes at once."""
    task_retries: Mapping[str, int] | None = None
    """The ``@task(retries=…)`` of the worker's functions, by method name."""
    handler: str = ""
    """The worker's handler as ``module:attribute``, if it has named it."""
    routes: tuple[str, ...] = ()
    """The names of the worker's tasks or methods."""
    modules: tuple[str, ...] = ()
    """Where the worker's functions are defined: a module, followed by the class for a method."""


@record
class WorkerLost(Event):
    """Event: a worker has died or cannot be reached. It also follows each ``Kill``."""

    worker: WorkerId
    cause: str = ""
    """Why the worker was lost, as a text for the log. The core does not read it."""
    undelivered: bool = False
    """True if the request that was last sent to the worker has certainly not reached it. For a
    worker with lanes, ``undelivered_lanes`` says that instead."""
    is_silent: bool = False
    """True if the worker's whole host has stopped answering. The request that the worker was
    running is then not blamed for the loss."""
    undelivered_lanes: tuple[int, ...] = ()
    """For a worker with lanes: the numbers of the lanes whose requests have certainly not reached
    the worker."""
    is_over_memory: bool = False
    """True if the worker was killed for exceeding its memory limit. This counts as a crash."""
    is_crash: bool = False
    """True if the process is known to have ended by itself, and not by a kill from outside."""
    exit: Exit | None = field(default=None, compare=False)
    """How the process has ended, if the launcher or the worker's supervisor has told that."""


@record
class WorkerBlocked(Event):
    """Event: the event loop of a worker with lanes has not answered for ``blocked_s``."""

    worker: WorkerId
    lane: int = 0
    """The lane whose request blocks the loop; 0 if that is not known."""
    blocked_s: float = 0.0


@record
class WorkerUnblocked(Event):
    """Event: the blocked event loop of a worker runs again."""

    worker: WorkerId


@record
class SilenceChanged(Event):
    """Event: nothing arrives any more from a busy remote worker with lanes, or something arrives
    again. If the silence lasts too long, ``WorkerLost`` follows."""

    worker: WorkerId
    is_silent: bool


@record
class WorkerClosing(Event):
    """Event: a worker with lanes takes no further request, and will exit when it has finished its
    running requests."""

    worker: WorkerId


@record
class ReplyArrived(Event):
    """Event: a worker has replied to its request."""

    worker: WorkerId
    reply: WorkerReply
    took_s: float | None = None
    """How long the work took by the worker's own measurement, if ``Forward.wants_time`` asked for
    it."""


@record
class ChunkArrived(Event):
    """Event: a worker sent the next chunk of a streamed result (CHUNK_STATUS), or says that there
    is no more (END_STATUS)."""

    worker: WorkerId
    reply: WorkerReply
    is_progress: bool = False
    """True if the chunk comes from a lane, and brings more bytes of an HTTP response whose total
    length is known. Such a stream is approaching its end."""


@record
class BatchReplied(Event):
    """Event: a worker has replied to its batch, with one reply for each request, in their order."""

    worker: WorkerId
    replies: tuple[WorkerReply, ...]
    took_s: float | None = None
    """How long the work took by the worker's own measurement, which leaves out the time that the
    messages were on their way."""


@record
class AppDrainStarted(Event):
    """Event: a cluster that has both a web application and pools of functions begins to stop. The
    balancer takes no new HTTP requests. It takes calls of the functions until ``DrainStarted``,
    because the running HTTP requests may need them."""


@record
class DrainStarted(Event):
    """Event: the cluster begins to stop. The balancer takes no new requests except the inner calls
    of its own workers, and refuses the requests that are still open after ``timeout_s``."""

    timeout_s: float
    items_share: float = ITEMS_SHARE_OF_DRAIN
    """The fraction of ``timeout_s`` during which waiting items are still sent to workers."""
