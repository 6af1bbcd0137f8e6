"""The protocol between the launcher and its balancer process: every message, as a type.

A message is one line of JSON on a socket pair (``channel.py``). Its field ``op`` names its kind.
The launcher sends ``Configure`` first, and then any ``Command``. The balancer sends any ``Report``.
Either process may also get a ``Pulse``. Messages for a balancer that is down are lost, so the
launcher tells each new one all that it must know.

A worker process is named by its ``slot`` and its ``incarnation``, a number that grows with each
``dial`` for that slot. This is its life:

==========  ========================================================================================
launcher    ``dial``: the process listens
balancer    ``ready``: it gets requests
balancer    ``released`` or ``lost``: it is disconnected; or a ``RestartRequest``
launcher    ``exited``: the process has ended
==========  ========================================================================================

To read a message, use ``match message["op"]`` and ``message["field"]``. mypy checks these. It
checks neither ``in`` nor the keys of a mapping pattern, and ``get`` only if the result must have a
type. The files that dispatch switch on ``exhaustive-match``, so a new kind is an error until it is
handled.
"""

from collections.abc import Mapping, Sequence
from typing import Literal, NotRequired, TypedDict

JsonObject = Mapping[str, object]
"""Data that this protocol carries, but does not describe."""
NO_SUPERVISOR = "it has no key, and so no supervisor"


class Pulse(TypedDict):
    """The launcher's heartbeat. The main loop of the balancer answers with the same message."""

    op: Literal["pulse"]


class AboutWorker(TypedDict):
    """The fields that name one worker process."""

    slot: str
    incarnation: int


# --- from the launcher: the cluster ---------------------------------------------------------------


class Configure(TypedDict):
    """The first message to a new balancer."""

    op: Literal["configure"]
    config: JsonObject
    """A ``Config``, as ``to_json`` returns it."""
    life: str
    """The id of this run of the cluster. It is the same for all of its balancers."""
    once_names: list[str]
    """The names that earlier balancers have sent in ``KeepOnceId``."""


class Reconfigure(TypedDict):
    """Apply new limits, pools and endpoints. The launcher's own workers are added and removed by
    the commands for slots."""

    op: Literal["reconfigure"]
    config: JsonObject


class Watch(TypedDict):
    """Start or stop to send the events that are not logged."""

    op: Literal["watch"]
    is_watched: bool


class Drain(TypedDict):
    """Answer the accepted requests within ``timeout_s``, then exit."""

    op: Literal["drain"]
    timeout_s: float


# --- from the launcher: slots and workers ---------------------------------------------------------


class AddSlot(TypedDict):
    """Expect a worker in this slot. Requests may wait for it."""

    op: Literal["add"]
    slot: str
    pool: str


class RetireSlot(TypedDict):
    """Let the slot's worker finish its requests, then release it and remove the slot."""

    op: Literal["retire"]
    slot: str


class VacateSlot(TypedDict):
    """Let this process finish its requests, then release it. Expect another one in its slot."""

    op: Literal["vacate"]
    slot: str
    incarnation: int


class RemoveSlot(TypedDict):
    """Expect no worker in this slot any more."""

    op: Literal["removed"]
    slot: str


class SpareSlot(TypedDict):
    """Let the slot of a pool with a range get a worker on demand. Retire one that it still has."""

    op: Literal["spare"]
    slot: str
    pool: str
    is_free: bool
    """False while its last process still exits. The message is then sent again."""


class Dial(AboutWorker):
    """Connect to a worker process that listens."""

    op: Literal["dial"]
    endpoint: str
    stream_path: str
    """The path of its Unix stream, or empty if it has none."""
    beside: bool
    """True if the process that it replaces serves until this one is ready."""
    has_lanes: NotRequired[bool]


class OverMemory(AboutWorker):
    """The worker process is about to be killed, because it has passed its memory limit."""

    op: Literal["over_memory"]


class Exited(AboutWorker):
    """The worker process has ended. Close its link if that stays open."""

    op: Literal["exited"]
    cause: str
    """Its exit code or signal, as a text for the log."""


class RestartEndpoints(TypedDict):
    """Restart these workers at endpoints in turn, and answer with ``EndpointsRestarted``. Ignore a
    repetition with the same ``since``."""

    op: Literal["restart"]
    since: float
    slots: list[str]


# --- from the launcher: queries -------------------------------------------------------------------


class StatusQuery(TypedDict):
    """Answer with ``Status`` and the same ``id``."""

    op: Literal["status"]
    id: int


class TraceQuery(TypedDict):
    """Answer with ``Traces`` and the same ``id``. The query has either ``request`` or ``last``."""

    op: Literal["trace"]
    troubled: bool
    """True if ``last`` counts only requests that had a failed attempt or were refused."""
    request: NotRequired[str]
    last: NotRequired[int]
    id: int


class InUseQuery(TypedDict):
    """Answer with ``InUse`` and the same ``round``. The process for Dask asks this."""

    op: Literal["in_use"]
    round: int


# --- from the balancer: the cluster ---------------------------------------------------------------


class Bound(TypedDict):
    """Clients can connect."""

    op: Literal["bound"]


class BindFailed(TypedDict):
    """The address for clients cannot be used. The balancer exits."""

    op: Literal["cannot_bind"]
    error: str


class KeepOnceId(TypedDict):
    """Keep the id of a ``once`` request for the next balancer. The request goes to a worker."""

    op: Literal["once"]
    name: str
    """The hash of the id, in hexadecimal."""


class LogLine(TypedDict):
    """A line for the log, or with ``event`` only for the subscribers of events."""

    op: Literal["log", "event"]
    level: str
    text: str
    fields: JsonObject
    """Further keys of the line in the JSON log."""
    dropped_before: NotRequired[int]
    """The number of lines that the channel has dropped since the previous one, if any."""


# --- from the balancer: workers -------------------------------------------------------------------
# ``request`` has the ids of the requests that the worker holds, as a text for the log.


class Ready(AboutWorker):
    """The worker gets requests from now on."""

    op: Literal["ready"]
    why_no_orders: NotRequired[str]
    """For a worker at an endpoint: why the balancer cannot restart it, if it cannot."""


class EndpointsRestarted(TypedDict):
    """A ``RestartEndpoints`` is complete, or has ended at ``slot`` because of ``trouble``."""

    op: Literal["restarted"]
    since: float
    left_out: dict[str, str]
    slot: str
    trouble: str


class Disconnected(AboutWorker):
    """The balancer has disconnected from the worker, which has no request and may stop."""

    op: Literal["released"]


class Lost(AboutWorker):
    """The link to the worker has broken, or could not be opened."""

    op: Literal["lost"]
    cause: str
    """A text for the log."""
    request: str | None
    is_over_memory: NotRequired[bool]


class _RestartRequest(AboutWorker):
    address: NotRequired[str]
    """The worker's endpoint, if the launcher did not start it. The process for Dask may have."""


class KillRequest(_RestartRequest):
    """Kill the worker. With ``hung``, log its stack first. With ``unneeded``, no client needs the
    result that it computes."""

    op: Literal["hung", "unneeded"]
    request: str | None
    task_timeout_s: float | None
    """The ``try_timeout`` of its ``@task``, if that was the limit."""
    is_blocked: NotRequired[bool]
    """True if it has lanes, and its event loop is blocked."""
    may_unwind: NotRequired[bool]
    """True if its handler may run its ``finally`` blocks first."""
    is_deadlocked: NotRequired[bool]
    """True if its request has waited for a call to its own pool."""


class ReplaceRequest(_RestartRequest):
    """Start a replacement for the worker, which may still finish its overdue request."""

    op: Literal["replace"]
    request: str | None


class RecycleRequest(_RestartRequest):
    """Start a replacement for the worker, which serves until that is ready."""

    op: Literal["recycle"]
    why: str


class ScaleRequest(TypedDict):
    """Start a worker in a spare slot, or stop the idle worker of a slot. The launcher answers with
    ``AddSlot`` or ``SpareSlot``, which hold even if this message has crossed one of its own."""

    op: Literal["start", "stop"]
    slot: str


# --- from the balancer: answers to queries --------------------------------------------------------


class WorkerActivity(TypedDict, total=False):
    """What a worker does now. It is empty for a removed worker."""

    state: str
    request: str | None
    request_age_ms: float
    """With several requests, that of the oldest."""
    running: int
    concurrency: int
    """How many requests it holds, and how many it may. Only a worker with lanes has these two."""
    overdue_s: float
    back_in_s: float
    """The rest of its ejection."""
    why: str
    """Why a worker with lanes gets no requests, if its state does not say that."""
    problem: str
    """Why its endpoint cannot be used."""


class WorkerCounts(TypedDict, total=False):
    """How the attempts of all processes of one slot have ended, and how long they took."""

    served: int
    errors: int
    undelivered: int
    empty: int
    garbled: int
    timeout: int
    died: int
    retry: int
    hedged: int
    busy_ms: float
    p50_ms: float | None
    p99_ms: float | None


class WorkerFigures(WorkerActivity, WorkerCounts):
    """All that the balancer knows of one slot."""


class PoolFigures(TypedDict):
    name: str
    latency: JsonObject
    queue_time: JsonObject
    tries: Mapping[str, int]
    errors: int
    p50_ms: float | None
    p99_ms: float | None


class QueueFigures(TypedDict):
    length: int
    bytes: int


class Figures(TypedDict):
    """The balancer's part of ``status --json``."""

    workers: dict[str, WorkerFigures]
    """By slot."""
    pools: list[PoolFigures]
    queue: QueueFigures
    totals: JsonObject
    draining: bool


class Status(Figures):
    op: Literal["status"]
    id: int


class Traces(TypedDict):
    op: Literal["trace"]
    id: int
    requests: Sequence[JsonObject]
    """The traces, as ``trace --json`` prints them."""


class InUse(TypedDict):
    op: Literal["in_use"]
    round: int
    addresses: list[str]
    """The endpoints of the workers that hold a request or may get one."""


# --- all messages ---------------------------------------------------------------------------------

Query = StatusQuery | TraceQuery
SlotCommand = (
    AddSlot | RetireSlot | VacateSlot | RemoveSlot | SpareSlot | Dial | OverMemory | Exited
)
Command = Reconfigure | Watch | Drain | SlotCommand | RestartEndpoints | Query | InUseQuery

Answer = Status | Traces
RestartRequest = KillRequest | ReplaceRequest | RecycleRequest
WorkerReport = Ready | Disconnected | Lost | RestartRequest
PassedOn = Bound | WorkerReport | ScaleRequest | Answer | InUse | EndpointsRestarted
"""The reports that the launcher handles outside ``BalancerProcess``."""
Report = BindFailed | KeepOnceId | LogLine | PassedOn
