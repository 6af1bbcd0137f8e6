"""Convert requests for a worker that does not read arrays as memory (see ``raw_arrays.py``), and
reply in its place to those that it cannot get."""

from collections.abc import Sequence

from balancer.core.events import ANSWER, NotEntered, NotReceivable, Outcome, WorkerReply
from balancer.text.units import format_size_bytes
from balancer.wire.encoding import WireError
from balancer.wire.payloads.raw_arrays import is_raw, unpack_raw
from balancer.wire.task import Task

NO_MAP_CHUNKS = NotReceivable(
    Outcome.EXPIRED,
    error="it has not said that it takes chunks; leave out chunksize, or use a current Python "
    "worker, with probe = true",
)


def plain_or_refusal(task: Task, max_body_bytes: int) -> Task | WorkerReply:
    """Return the request with its arrays in plain form. If it is invalid, or would be too large,
    return the reply that the balancer gives in place of the worker."""
    if not is_raw(task.payload):
        return task
    try:
        parts = unpack_raw(task.payload)
    except WireError as error:
        return NotEntered(ANSWER, 400, error=str(error))
    if (size_bytes := parts.typed_size_bytes()) > max_body_bytes:
        text = (
            f"Error 413: Too Large. The worker takes arrays only as lists. In that form, the "
            f"payload of {size_bytes} bytes is above the limit max_body of {max_body_bytes} bytes. "
            "Send less, raise max_body, or use a current Python worker, with probe = true."
        )
        return NotEntered(ANSWER, 413, error=text)
    return task._replace(payload=parts.to_typed())


def too_large(size_bytes: int, max_body_bytes: int) -> NotReceivable:
    """Return the reply for a payload that would make the worker's socket close its connection."""
    problem = f"{size_bytes} bytes are far above the worker's max_body"
    fix = f"start it with --max-body {size_bytes} or more"
    text = f"{problem} of {format_size_bytes(max_body_bytes)}; {fix}"
    return NotReceivable(Outcome.EXPIRED, error=text)


def with_refusals(
    replies: Sequence[WorkerReply], refusals: Sequence[WorkerReply | None]
) -> tuple[WorkerReply, ...]:
    """Return the replies to a whole batch. ``refusals`` has None for each request that was sent."""
    sent = iter(replies)
    return tuple([refusal or next(sent) for refusal in refusals])
