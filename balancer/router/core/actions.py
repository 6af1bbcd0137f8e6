"""The outputs of the balancer's decision logic: what the balancer must do. ``vocabulary.py``
explains the terms."""

from dataclasses import field

from balancer.protocol.fast_dataclass import record
from balancer.protocol.vocabulary import (
    AttemptFailure,
    Exit,
    FailedAttempt,
    Reason,
    RequestId,
    Sticky,
    UnfinishedAttempt,
    WorkerId,
    WorkerReply,
)


class Action:
    """Something that the core has decided, and that the balancer must do or report."""

    __slots__ = ()


@record
class Forward(Action):
    """Action: send the request to the worker. If the request cannot be sent, the caller reports
    ``WorkerLost`` to the core, with ``undelivered`` set, or for a lane with the lane's number in
    ``undelivered_lanes``."""

    worker: WorkerId
    request: RequestId
    attempt: int
    """The number of this attempt, counted from 1 for each request."""
    remaining_s: float
    """How much time the worker is told that it has for the request."""
    expires_at: float
    """The worker must not begin the request after this instant."""
    wants_time: bool = False
    """True if the worker is to measure how long the work takes, and report that with its reply."""
    declined: int = 0
    """How many earlier attempts of the request did no work, for example because a worker declined
    it. The worker does not count these attempts against ``@task(retries=…)``."""
    move_on_s: float | None = field(default=None, compare=False)
    """The time until the attempt times out, if that is less than ``remaining_s``. Otherwise None.
    It is set only for a remote worker. The handler is then told this shorter time, while the
    worker's supervisor enforces ``remaining_s``."""


@record
class ForwardBatch(Action):
    """Action: send two or more requests to the worker in one message, in this order."""

    worker: WorkerId
    forwards: tuple[Forward, ...]


@record
class Hedge(Action):
    """Action: send the request to a second worker, because its first worker is slow. Both workers
    go on, and the first answer counts."""

    forward: Forward
    slow_worker: WorkerId
    slow_s: float
    """How long the first worker has had the request."""
    arrived_at: float = field(default=0.0, compare=False)


@record
class Continue(Action):
    """Action: ask the worker of a stream for its next chunk. If the worker cannot be reached, the
    caller reports ``WorkerLost``."""

    forward: Forward


@record
class CloseStream(Action):
    """Action: have the worker end its stream and reply with END_STATUS. If the worker cannot be
    reached, the caller reports ``WorkerLost``."""

    worker: WorkerId
    remaining_s: float
    """How much time the worker has for ending the stream."""


@record
class Answer(Action):
    """Action: send a worker's reply to the client, which ends the request."""

    request: RequestId
    worker: WorkerId
    reply: WorkerReply
    attempts: int
    """How many attempts the request has had, the successful one included."""
    tried: tuple[FailedAttempt, ...]
    """The request's attempts that brought no answer."""
    arrived_at: float = field(default=0.0, compare=False)
    """When the request arrived. Only reports use this."""
    started_at: float = field(default=0.0, compare=False)
    """When the answering worker got the request. Only reports use this."""
    sticky: Sticky | None = None
    """Whether the usual worker of the request's session key has answered. None without a key."""
    route: str | None = field(default=None, compare=False)
    """The route of the request. Only reports use this."""
    attempt: int = field(default=1, compare=False)
    """The number of the attempt that has answered. It is less than ``attempts`` if a slow worker
    has answered after all. Only reports use this."""
    unfinished: tuple[UnfinishedAttempt, ...] = field(default=(), compare=False)
    """The attempts that other workers are still running. Only reports use this."""


@record
class Refuse(Action):
    """Action: tell the client that it gets no answer, and why. This ends the request."""

    request: RequestId
    reason: Reason
    attempts: int = 0
    tried: tuple[FailedAttempt, ...] = ()
    may_have_run: bool = False
    """False if it is certain that no handler has done the request's work."""
    retry_after_s: float | None = None
    """An estimate of how long the client should wait before it sends the request again."""
    detail: str = ""
    """An explanation for human readers, which is appended to the error message. Clients and the
    HTTP gateway react only to the fixed phrases in it that ``system/text/error_words.py`` lists."""
    arrived_at: float = field(default=0.0, compare=False)
    is_overload: bool = False
    """True if the request was refused because its pool is overloaded and the request has waited too
    long. The reason is then QUEUE_FULL, although the queue may have room."""
    route: str | None = field(default=None, compare=False)
    """The route of the request. Only reports use this."""
    has_awaited_worker: bool = field(default=False, compare=False)
    """True if the request was waiting for a lost worker to return. Only reports use this."""
    unfinished: tuple[UnfinishedAttempt, ...] = field(default=(), compare=False)
    """Empty in the core, which fails all attempts before it refuses a request. Reports set it for
    a stream that is cut off."""


@record
class Forget(Action):
    """Action: delete what is stored for the request, and send no reply. The client has
    disconnected, or has cancelled the request."""

    request: RequestId
    arrived_at: float = field(default=0.0, compare=False)
    is_cancelled: bool = False
    """True if the client has cancelled the request. False if the client has disconnected, or has
    withdrawn the request without stopping its worker."""
    was_left_waiting: bool = field(default=False, compare=False)
    """True if the client has disconnected while the request waited for a worker."""
    route: str | None = field(default=None, compare=False)
    """The route of the request. Only reports use this."""
    unfinished: tuple[UnfinishedAttempt, ...] = field(default=(), compare=False)
    """The attempts that workers are still running. Only reports use this."""


@record
class Kill(Action):
    """Action: kill a worker that hangs, or whose run no client needs any more.

    The core treats the worker as dead from now on. Otherwise a late reply could make the worker
    idle before the kill takes effect, and the kill would hit the worker's next request. But the
    worker's requests go on only when ``WorkerLost`` says that the process has ended.
    """

    worker: WorkerId
    requests: tuple[RequestId, ...]
    is_unneeded: bool = False
    """True if the worker is killed only because no client waits for its run any more, so that the
    log does not report a hang. That is so after the request was cancelled."""
    task_timeout_s: float | None = None
    """The ``@task(try_timeout=…)`` of the function, if the worker is killed for exceeding it."""
    is_blocked: bool = False
    """True for a worker with lanes whose event loop is blocked."""
    may_unwind: bool = False
    """True if the handler may run its ``finally`` blocks before the process is killed
    (``outcomes/unwinding.py``)."""
    fix_for_call: str = field(default="", compare=False)
    """The same as ``Assignment.fix_for_call``."""


@record
class Cancel(Action):
    """Action: cancel the request in a lane. This takes the place of ``Kill``, which would also end
    the requests in the other lanes. The lane stays occupied until the worker replies in it, and
    that reply is dropped. The fields mean the same as the fields of ``Kill`` with the same
    names."""

    worker: WorkerId
    requests: tuple[RequestId, ...]
    is_unneeded: bool = False
    task_timeout_s: float | None = None
    is_blocked: bool = False
    """True if the worker's event loop is blocked. The request may then be late through the fault of
    another request."""
    fix_for_call: str = field(default="", compare=False)


@record
class Replace(Action):
    """Action: start a replacement for a worker in which a lane has ignored its cancellation. The
    worker may finish its other requests, but gets no further ones once the replacement is ready."""

    worker: WorkerId
    requests: tuple[RequestId, ...]


@record
class WorkerFailing(Action):
    """Action: report a worker whose handler keeps failing where other workers succeed, or keeps
    hanging in its lanes. Also have the worker replaced, if the launcher or the worker's supervisor
    can do that and ``is_repeat`` is False."""

    worker: WorkerId
    errors: int
    """How many errors or hangs the worker has had in a row."""
    is_ours: bool
    is_repeat: bool = False
    """True if the worker is itself the replacement of a failing worker, and has never succeeded. It
    is then not replaced again."""
    has_hung: bool = False
    """True if the worker's requests have hung, and False if its handler has raised errors."""
    is_supervised: bool = False
    """True if the worker is remote, and its supervisor can replace it: after errors by a restart,
    and after hangs by a ``Kill`` that follows once the worker's other requests have ended."""


@record
class Released(Action):
    """Action: disconnect from an idle, unneeded worker, and stop it if the cluster started it."""

    worker: WorkerId


@record
class StartWorker(Action):
    """Action: have the launcher start a worker in a spare slot."""

    slot: str


@record
class AskIdle(Action):
    """Action: ask an idle worker whether it has background work, before it is stopped. The worker
    gets no request until ``IdleAnswered`` comes. If the worker cannot be reached, the caller
    reports ``WorkerLost``."""

    worker: WorkerId


@record
class StopWorker(Action):
    """Action: have the launcher stop an idle worker of a pool with a range, so that its slot
    becomes spare. The action ``Released`` follows for the same worker."""

    worker: WorkerId


@record
class Ejected(Action):
    """A notice for logs and metrics: a worker has failed several times in a row, and gets no
    requests for ``duration_s``."""

    worker: WorkerId
    duration_s: float
    after_errors: bool = False
    """True if the failures were errors of the handler, and not invalid replies or timeouts."""


@record
class Readmitted(Action):
    """A notice for logs and metrics: a worker that was paused for failures gets requests again."""

    worker: WorkerId
    after_errors: bool = False


@record
class AttemptFailed(Action):
    """A notice for logs and metrics: an attempt ended without an answer."""

    worker: WorkerId
    request: RequestId
    attempt: int
    why: AttemptFailure
    took_s: float
    arrived_at: float = field(default=0.0, compare=False)
    is_ending: bool = False
    """True if the run is being killed or cancelled, and the request waits for its end."""
    has_other_attempt: bool = False
    """True if the request was sent to two workers at once (hedged), and the other worker still runs
    it."""
    why_invalid: str = field(default="", compare=False)
    """What was wrong with the worker's reply, or with the request's size for this worker."""
    exit: Exit | None = field(default=None, compare=False)
    """How the worker has died, if it has and that is known."""


@record
class ReplyDropped(Action):
    """A notice for logs and metrics: a reply came too late to be used."""

    worker: WorkerId
    request: RequestId
    started_at: float = field(default=0.0, compare=False)
    status: int = field(default=0, compare=False)
    """The reply's status, if the request had ended before."""
