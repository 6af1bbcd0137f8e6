"""The record in which a request travels from the balancer to a worker.

The balancer builds it in ``Link.task_for``. ``worker_messages.py`` and ``binary_task.py`` encode
and decode it.
"""

from typing import NamedTuple

from balancer.wire.encoding import Blob
from balancer.wire.trace_context import Trace

BEGIN = "begin"


class Task(NamedTuple):
    """A request as a worker gets it: its payload, still in msgpack, and its header fields."""

    payload: Blob
    id: str = ""
    attempt: int = 1
    remaining_s: float | None = None
    expires_at: float | None = None
    """The instant after which the worker must not begin. Only the cluster's local workers get it,
    because only they share the balancer's clock."""
    is_ping: bool = False
    wants_time: bool = False
    """True if the balancer wants the reply to say how long the handler took."""
    route: str | None = None
    stream: str | None = None
    """For a streamed request, the step to take: "begin", "next", "close" or "wait". Otherwise
    None."""
    declined: int = 0
    """How many earlier attempts at this request did no work, so that the worker need not count them
    as runs."""
    keeps_empty: bool = False
    """True if None or an empty text from the handler is a result. Otherwise it declines the
    request, which then goes to another worker."""
    asks_idle: bool = False
    """True for a ping that asks whether the worker has background work, such as running threads,
    that would be lost if it were stopped."""
    trace: Trace | None = None
    """The caller's trace context, and any attempts that other workers never answered, for which
    this worker is to record the spans."""
    raw: bool = False
    """True if the worker reads arrays as their memory, and its answer may have them."""
    asks_description: bool = False
    """True for a ping that asks for the descriptions of the handler, for the HTTP gateway."""
    is_deadline: bool = False
    """True if the whole request is over after ``remaining_s``, and not only this attempt. Only the
    supervisor of a remote worker reads this field, with ``worker_messages.time_limit``."""
    move_on_s: float | None = None
    """The time that a remote handler has, if its attempt fails before ``remaining_s`` is over. The
    worker decodes it as ``remaining_s``."""
