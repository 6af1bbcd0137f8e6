"""The record in which a request travels from the balancer to a worker.

The balancer builds it in ``Link.task_for``. ``worker_messages.py`` encodes and decodes it.
"""

from typing import NamedTuple

from balancer.protocol.wire.encoding import Blob
from balancer.protocol.wire.trace_context import Trace

BEGIN = "begin"


class Task(NamedTuple):
    """A request as a worker gets it: its payload, still in msgpack, and its header fields."""

    payload: Blob
    id: str = ""
    attempt: int = 1
    remaining_s: float | None = None
    expires_at: float | None = None
    """The time, on the monotonic clock, after which the worker must not begin the request. Only
    local workers get it, because only they share the balancer's clock."""
    is_ping: bool = False
    wants_time: bool = False
    """True if the balancer wants the reply to say how long the handler took."""
    route: str | None = None
    stream: str | None = None
    """For a streamed request, the step to take: "begin", "next", "close" or "wait". Otherwise
    None."""
    declined: int = 0
    """How many earlier attempts of this request did no work, for example because a worker declined
    it. The worker does not count these attempts against ``@task(retries=…)``."""
    keeps_empty: bool = False
    """True if None or an empty string from the handler counts as a result. If False, returning such
    a value declines the request, which then goes to another worker."""
    asks_idle: bool = False
    """True for a ping that asks whether the worker has background work, such as running threads,
    that would be lost if it were stopped."""
    trace: Trace | None = None
    """The caller's OpenTelemetry trace context. It may also list attempts that other workers never
    answered, for example because they died, so that this worker records their spans."""
    is_for_python: bool = False
    """True if the caller reads a result with its Python types. Any other gets the plain form."""
    asks_description: bool = False
    """True for a ping that asks the worker for its handler's docstrings and JSON schemas, which the
    HTTP gateway needs."""
    move_on_s: float | None = None
    """The time until this attempt times out, if that is less than
    ``remaining_s``. Otherwise None. It is set only for a remote worker. The worker's supervisor
    enforces ``remaining_s``, but the handler is told this shorter time: when the worker decodes the
    request, it stores this value in ``remaining_s``."""
    is_flattened: bool = False
    """True if the balancer has converted the payload to its plain form. A Python worker refuses
    such a request, because it would miss the types."""
    bundle_bytes: int = 0
    """With the step "next": the size limit for a message with several chunks (``bundles.py``). It
    is 0 if the client takes only one chunk at a time."""
