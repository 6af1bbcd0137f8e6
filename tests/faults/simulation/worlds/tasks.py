"""What travels between the balancer and a simulated worker: one request, or several in a batch."""

from collections.abc import Sequence

from balancer.protocol.vocabulary import Outcome, RequestId, WorkerId, WorkerReply
from balancer.router.core.actions import Forward, ForwardBatch
from balancer.router.core.events import BatchReplied, ReplyArrived

Task = Forward | ForwardBatch
Reply = ReplyArrived | BatchReplied


def forwards_of(task: Task) -> tuple[Forward, ...]:
    return task.forwards if isinstance(task, ForwardBatch) else (task,)


def process_of(worker: WorkerId) -> WorkerId:
    """Return the id of a lane's process. The id of a process is returned unchanged."""
    return WorkerId(worker.slot, worker.incarnation)


def value_of(request: RequestId, worker: WorkerId) -> bytes:
    """Return the worker's answer to the request. No other request or worker has the same answer."""
    return b"%d by %s#%d" % (request, worker.slot.encode(), worker.incarnation)


def reply_of(request: RequestId, worker: WorkerId, outcome: Outcome, status: int) -> WorkerReply:
    """Return the worker's reply to the request. A reply whose result is None has no value, so its
    text tells whose reply it is."""
    value = value_of(request, worker)
    if outcome is Outcome.DONE:
        return WorkerReply(outcome, status, error=value.decode())
    return WorkerReply(outcome, status, value)


def mark_of(reply: WorkerReply) -> bytes:
    """Return what tells the request and the worker of a reply from ``reply_of``."""
    return bytes(reply.value) or reply.error.encode()


def replies_in(event: Reply) -> Sequence[WorkerReply]:
    return event.replies if isinstance(event, BatchReplied) else (event.reply,)


def belongs_to(event: Reply, task: Task) -> bool:
    """Whether the event replies to this task, and not to an earlier one."""
    first = forwards_of(task)[0]
    return mark_of(replies_in(event)[0]) == value_of(first.request, event.worker)
