"""The ids, enumerations and replies that the core's events and actions are made of."""

from dataclasses import field
from enum import StrEnum
from typing import NamedTuple, NewType

from balancer.protocol.fast_dataclass import record

RequestId = NewType("RequestId", int)
ClientId = NewType("ClientId", bytes)
StreamId = bytes | str
"""The client's own id for a stream. It is unique among the streams of one connection."""


class WorkerId(NamedTuple):
    """Identifies a worker process, or one of its lanes."""

    slot: str
    """The name of the worker. It stays the same when the process is replaced."""
    incarnation: int
    """The number of the process in its slot. Each new process has a higher number."""
    lane: int = 0
    """The number of the lane, counted from 1. With 0, the id stands for the process itself."""


class Outcome(StrEnum):
    """The kind of a worker's reply: an answer, declined, invalid, expired and so on."""

    ANSWER = "answer"
    """The reply is for the client. It has a result, or an error of the handler."""
    EMPTY = "empty"
    """The handler has declined the request, so that another worker is asked."""
    NOTHING = "nothing"
    """The handler has returned None, although it returns values for other requests. This also
    counts as declining the request."""
    DONE = "done"
    """The handler has done the request's work, and its result is empty: the request has a name, or
    the function never returns a value."""
    GARBLED = "garbled"
    """The reply is invalid."""
    EXPIRED = "expired"
    """The worker has not called its handler, because the time of the attempt was already over, or
    because the worker is about to exit."""
    RETRY = "retry"
    """The handler could not do its work now, and asks for another attempt later."""


class Batching(StrEnum):
    """How a worker handles several requests in one message."""

    NONE = "none"
    """The worker takes only one request in each message."""
    EACH = "each"
    """The worker calls its handler once for each request, in their order."""
    WHOLE = "whole"
    """The worker calls its handler once with all requests."""


class Sticky(StrEnum):
    """Whether a request with a session key was answered by that key's usual worker."""

    HIT = "hit"
    """The answer came from the worker that the key prefers to all others of the pool."""
    MOVED = "moved"
    """The answer came from another worker."""


class AttemptFailure(StrEnum):
    """Why an attempt failed. Clients get these words in ``tried``."""

    UNDELIVERED = "undelivered"
    """The worker has certainly not begun the request."""
    EMPTY = "empty"
    GARBLED = "garbled"
    TIMEOUT = "timeout"
    DIED = "died"
    RETRY = "retry"
    """The handler has asked for a later attempt."""
    HEDGED = "hedged"
    """The attempt has not failed, but was so slow that a second worker got the request, too."""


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
    """The handler's result, encoded with msgpack. The core passes it on without reading it."""
    error: str = ""


@record
class BadRequestReply(WorkerReply):
    """The answer 400 of a worker, with the status that HTTP clients get for it."""

    http_status: int = 400


@record
class NotEntered(BadRequestReply):
    """The answer 400 of a worker that has refused a request before it entered the user's function,
    for example because an argument is missing."""


@record
class TurnedAway(WorkerReply):
    """The EXPIRED reply to a request that a worker has not begun, in the last batch before the
    worker exits. This happens if the handler calls ``replace_worker`` for an earlier request of the
    batch. Unlike after other EXPIRED replies, the request may go to the same slot again."""


@record
class NotReceivable(WorkerReply):
    """The EXPIRED reply that the balancer gives in place of a worker that could not receive the
    request. ``error`` says why, for example by naming the worker's ``max_body``."""


@record
class RetryLater(WorkerReply):
    """The reply of a worker whose handler asks for a later attempt."""

    delay_s: float = 0.0
    """How long to wait before the next attempt. With 0, the core chooses the delay."""


class Exit:
    """How a worker's process has ended, and where."""

    __slots__ = ("how", "where")

    def __init__(self, how: str, where: str = "") -> None:
        self.how = how
        """Words such as "killed by SIGSEGV"."""
        self.where = where
        """The innermost line of the user's code, if it is known. It is for the operator, and never
        for a client. For a remote worker it is set later, when the next process has told it."""


TRIED_MAX = 20
"""How many of a request's latest attempts its reply, its trace and the log list. A handler may
raise ``Retry`` thousands of times."""


@record
class FailedAttempt:
    """An attempt that did not bring the answer."""

    worker: str
    why: AttemptFailure
    took_s: float
    exit: Exit | None = field(default=None, compare=False)
    """How the worker has died, if it has and that is known."""


class UnfinishedAttempt(NamedTuple):
    """An attempt that has neither answered nor failed so far."""

    worker: WorkerId
    number: int
    started_at: float
