"""The protocol between the launcher and its balancer process: every message, as a type.

A message is one line of JSON on a socket pair (``channel.py``). Its field ``op`` names its kind.
The launcher sends ``Configure`` first, and then any ``Command``. The balancer sends any ``Report``.
Either process may also get a ``Pulse``. Messages for a balancer that is down are lost, so the
launcher sends each new balancer process the whole current state.

A worker process is named by its ``slot`` and its ``incarnation``, a number that grows with each
``dial`` for that slot. These are the messages in the life of a process, with their senders:

==========  ========================================================================================
launcher    ``dial``: the process listens
balancer    ``ready``: it gets requests
balancer    ``released`` or ``lost``: it is disconnected; or a ``RestartRequest``
launcher    ``exited``: the process has ended
==========  ========================================================================================

To read a message, use ``match message["op"]`` and ``message["field"]``. mypy checks these. It
checks neither ``in`` nor the keys of a mapping pattern, and ``get`` only if the result must have a
type. The files that dispatch on ``op`` enable mypy's check ``exhaustive-match``, so a new kind of
message is a type error until they handle it.
"""

from collections.abc import Mapping, Sequence
from typing import Literal, NotRequired, TypedDict

JsonObject = Mapping[str, object]
"""A JSON object whose keys this module does not declare."""
NO_SUPERVISOR = "it runs without --key, so it has no supervisor to restart it"
"""The reason why a worker at an endpoint cannot be restarted if it was started without ``--key``.
Only a worker with a key has a supervisor process that could restart it."""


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
    """The id of this run of the cluster. It stays the same when the balancer is replaced."""
    once_names: list[str]
    """The hashed ids of the at-most-once requests (``once=True``) that earlier balancers have
    forwarded and reported in ``KeepOnceId``. The new balancer must not run these requests again."""
    directory: str
    """The cluster's runtime directory, for the files of ``router/links/run_record.py``."""
    client_key: str | None
    """The path of the key file, if clients need the key."""


class Reconfigure(TypedDict):
    """Tells the balancer to apply new limits, pools and endpoints. The workers that the launcher
    starts itself are not added or removed by this message, but by a ``SlotCommand``."""

    op: Literal["reconfigure"]
    config: JsonObject


class Watch(TypedDict):
    """Tells the balancer whether anybody follows the cluster's events, as ``top`` does. Only then
    does the balancer also send the events that are left out of the log."""

    op: Literal["watch"]
    is_watched: bool


class DrainApp(TypedDict):
    """Tells the balancer to refuse new HTTP requests for the web application (``--app``).

    This begins the shutdown of a cluster that also has pools of plain functions. Calls to these
    functions are still accepted, because the HTTP requests that are running may need them.
    """

    op: Literal["drain_app"]


class AppDrained(TypedDict):
    """The balancer's answer to ``DrainApp``, once the application has no request left."""

    op: Literal["app_drained"]


class Drain(TypedDict):
    """Tells the balancer to answer the requests that it has accepted within ``timeout_s``, and then
    to exit."""

    op: Literal["drain"]
    timeout_s: float


# --- from the launcher: slots and workers ---------------------------------------------------------


class AddSlot(TypedDict):
    """Tells the balancer to expect a worker in this slot. Requests may wait for that worker."""

    op: Literal["add"]
    slot: str
    pool: str


class RetireSlot(TypedDict):
    """Tells the balancer to let the slot's worker finish its requests, then to release the worker
    and remove the slot."""

    op: Literal["retire"]
    slot: str


class VacateSlot(TypedDict):
    """Tells the balancer to let this worker process finish its requests, and then to release it.
    The slot stays, because another process will take it."""

    op: Literal["vacate"]
    slot: str
    incarnation: int


class RemoveSlot(TypedDict):
    """Tells the balancer to expect no worker in this slot, so that no request waits for one."""

    op: Literal["removed"]
    slot: str
    keeps_trying: NotRequired[bool]
    """True if the slot's workers fail to start, and the launcher keeps trying. Jobs of ``map`` and
    ``submit`` then still wait a while for a worker, unlike other requests."""


class LoadingSlots(TypedDict):
    """Tells the balancer which slots have a worker process that is still starting. It is sent only
    if the workers run on a Dask cluster (``--on``)."""

    op: Literal["loading"]
    slots: list[str]


class SpareSlot(TypedDict):
    """Tells the balancer that this slot is spare: it gets a worker only when the balancer asks for
    one. If the slot still has a worker, that worker finishes its requests and is released."""

    op: Literal["spare"]
    slot: str
    pool: str
    is_free: bool
    """False while the slot's last process is still exiting. When the process has ended, the
    launcher sends this message again with True."""


class Dial(AboutWorker):
    """Tells the balancer to connect to a worker process, which has begun to listen."""

    op: Literal["dial"]
    endpoint: str
    mark_path: str
    """The file of the worker's begun mark (``protocol/net/begun_mark.py``)."""
    beside: bool
    """True if the slot's old process, if any, keeps serving until this new process is ready."""
    has_lanes: NotRequired[bool]


class OverMemory(AboutWorker):
    """Tells the balancer that the launcher is about to kill the worker process, because the process
    has passed its memory limit."""

    op: Literal["over_memory"]


class Exited(AboutWorker):
    """Tells the balancer that the worker process has ended. The balancer closes its connection to
    the process, unless the connection breaks by itself."""

    op: Literal["exited"]
    cause: str
    """The exit code or the signal of the process, as a text for the log."""
    where: str
    """The line of the user's code that the process was running, if it has written its stack."""
    is_crash: bool
    """False if the process was ended by a signal from outside, such as SIGKILL."""


class RestartEndpoints(TypedDict):
    """Tells the balancer to restart the workers at endpoints in these ``slots``, one at a time in
    each pool, and to answer with ``EndpointsRestarted``.

    ``since`` is the time of the user's command, and identifies the restart: the balancer ignores a
    second message with the same value.
    """

    op: Literal["restart"]
    since: float
    slots: list[str]


# --- from the launcher: queries -------------------------------------------------------------------


class StatusQuery(TypedDict):
    """Asks the balancer for its statistics. It answers with a ``Status`` that has the same
    ``id``."""

    op: Literal["status"]
    id: int


class TraceQuery(TypedDict):
    """Asks the balancer for the history of one ``request``, or of the ``last`` few requests. It
    answers with ``Traces`` that have the same ``id``."""

    op: Literal["trace"]
    troubled: bool
    """True if ``last`` counts only requests with trouble, such as a failed attempt or a refusal."""
    request: NotRequired[str]
    last: NotRequired[int]
    id: int


class FailedQuery(TypedDict):
    """Asks the balancer for a piece of a failed request. It answers with ``Failed``."""

    op: Literal["failed"]
    request: str
    offset: int
    id: int


class InUseQuery(TypedDict):
    """Asks the balancer which workers at endpoints it still uses. It answers with an ``InUse`` that
    has the same ``round``. The question comes from the process that runs workers on Dask, which
    stops a replaced worker only when the balancer no longer uses it."""

    op: Literal["in_use"]
    round: int


# --- from the balancer: the cluster ---------------------------------------------------------------


class Bound(TypedDict):
    """Reports that the balancer listens on the cluster's address, so that clients can connect."""

    op: Literal["bound"]


class BindFailed(TypedDict):
    """Reports that the balancer cannot listen on the address for clients, and therefore exits."""

    op: Literal["cannot_bind"]
    error: str


class KeepOnceId(TypedDict):
    """Asks the launcher to remember the id of a ``once`` request, which must run at most once.

    The balancer sends this before it forwards the request to a worker. If the balancer dies, the
    launcher passes the id to the next balancer, which then does not run the request again.
    """

    op: Literal["once"]
    name: str
    """The hash of the id, in hexadecimal."""


class LogLine(TypedDict):
    """A line for the launcher's log. If ``op`` is ``event``, the line is not logged, and goes only
    to those who follow the cluster's events."""

    op: Literal["log", "event"]
    level: str
    text: str
    fields: JsonObject
    """Further keys of the line in the JSON log."""
    dropped_before: NotRequired[int]
    """How many lines before this one were dropped because the launcher read too slowly. The key is
    missing if none were."""


# --- from the balancer: workers -------------------------------------------------------------------
# In these messages, the field ``request`` names the requests that the worker is running, by their
# ids, as a text for the log.


class Ready(AboutWorker):
    """Reports that the worker is ready, and gets requests from now on."""

    op: Literal["ready"]
    why_no_orders: NotRequired[str]
    """Why the balancer cannot order this worker to restart, for example ``NO_SUPERVISOR``. The key
    is present only for a worker at an endpoint, and is empty if that worker can be restarted."""
    descriptions: NotRequired[str]
    """The descriptions of the handler's functions, such as their docstrings, which a worker at an
    endpoint has sent for the HTTP gateway. Empty if the worker has sent none."""


class EndpointsRestarted(TypedDict):
    """Reports the end of the ``RestartEndpoints`` with the same ``since``. If the restart has
    failed, ``slot`` names the worker and ``trouble`` says why. Otherwise both are empty."""

    op: Literal["restarted"]
    since: float
    left_out: dict[str, str]
    """The slots whose workers were skipped, each with the reason."""
    slot: str
    trouble: str


class Disconnected(AboutWorker):
    """Reports that the balancer has disconnected from the worker. The worker has no request, so the
    launcher may stop it."""

    op: Literal["released"]


class Lost(AboutWorker):
    """Reports that the connection to the worker has broken, or could not be opened."""

    op: Literal["lost"]
    cause: str
    """Why the connection was lost, as a text for the log."""
    request: str | None
    is_over_memory: NotRequired[bool]


class _RestartRequest(AboutWorker):
    address: NotRequired[str]
    """The worker's endpoint. The key is present only if the launcher has not started the worker
    itself, as with a worker on Dask."""


class KillRequest(_RestartRequest):
    """Asks the launcher to kill the worker. If ``op`` is ``hung``, the launcher logs the worker's
    stack first. ``unneeded`` means that no client needs the result that the worker is computing."""

    op: Literal["hung", "unneeded"]
    request: str | None
    task_timeout_s: float | None
    """The ``try_timeout`` of the function's ``@task`` decorator, if that is the limit which the
    worker has exceeded; otherwise None."""
    fix_for_call: NotRequired[str]
    """The advice for the log, if the call has a limit of its own. Otherwise empty."""
    is_blocked: NotRequired[bool]
    """True if the worker runs several requests at once, and its event loop is blocked."""
    may_unwind: NotRequired[bool]
    """True if the worker's handler may run its ``finally`` blocks before the process is killed."""
    is_deadlocked: NotRequired[bool]
    """True if the handler has waited for a call to its own pool while no worker of the pool was
    free to answer it."""


class ReplaceRequest(_RestartRequest):
    """Asks the launcher to start a replacement for a slow worker. The slow worker is not killed,
    and may still finish the request that has timed out."""

    op: Literal["replace"]
    request: str | None


class RecycleRequest(_RestartRequest):
    """Asks the launcher to start a replacement for the worker. Unless the pool has ``stop_first``,
    the old process keeps serving until the new one is ready.
    """

    op: Literal["recycle"]
    why: str


class ScaleRequest(TypedDict):
    """Asks the launcher to start a worker in a spare slot, or to stop the idle worker of a slot.

    The launcher answers with ``AddSlot`` or ``SpareSlot``. If it has changed the slot while this
    request was on its way, its message about that change may be the only answer. So the launcher's
    messages decide what the slot is, whatever was asked.
    """

    op: Literal["start", "stop"]
    slot: str


# --- from the balancer: answers to queries --------------------------------------------------------


class WorkerActivity(TypedDict, total=False):
    """What a worker is doing at the moment. The dict is empty for a worker that has been
    removed."""

    state: str
    request: str | None
    request_age_ms: float
    """For how long the worker has had its request; with several requests, the oldest of them."""
    running: int
    concurrency: int
    """``running`` is how many requests the worker has, and ``concurrency`` how many it may have at
    once. Both keys are present only for a worker with lanes."""
    overdue_s: float
    back_in_s: float
    """The seconds until an ejected worker gets requests again. A worker is ejected, which means
    taken out of use for a while, after repeated failures."""
    why: str
    """Why a worker with lanes gets no requests, in cases where ``state`` does not show the
    reason."""
    problem: str
    """Why the balancer cannot use the worker at this slot's endpoint."""


class WorkerCounts(TypedDict, total=False):
    """The counts of a slot's attempts by their outcome, and their durations. They cover all
    processes that the slot has had."""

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
    """The statistics that the balancer contributes to the output of ``status --json``."""

    workers: dict[str, WorkerFigures]
    """The figures of each worker, by the name of its slot."""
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


class Failed(TypedDict):
    op: Literal["failed"]
    id: int
    found: JsonObject | None
    """What ``FailedRequests.piece`` returns."""


class InUse(TypedDict):
    op: Literal["in_use"]
    round: int
    addresses: list[str]
    """The endpoints of the workers that hold a request or may get one."""


# --- all messages ---------------------------------------------------------------------------------

Query = StatusQuery | TraceQuery | FailedQuery
SlotCommand = (
    AddSlot | RetireSlot | VacateSlot | RemoveSlot | SpareSlot | Dial | OverMemory | Exited
)
FromDask = InUseQuery | LoadingSlots
Command = Reconfigure | Watch | DrainApp | Drain | SlotCommand | RestartEndpoints | Query | FromDask

Answer = Status | Traces | Failed
RestartRequest = KillRequest | ReplaceRequest | RecycleRequest
WorkerReport = Ready | Disconnected | Lost | RestartRequest
PassedOn = Bound | AppDrained | WorkerReport | ScaleRequest | Answer | InUse | EndpointsRestarted
"""The reports that the launcher's class ``BalancerProcess`` does not handle itself, but passes on
to the rest of the launcher."""
Report = BindFailed | KeepOnceId | LogLine | PassedOn
