"""What a worker's reply means for each request that it held, and for its count of bad attempts."""

from balancer.protocol.vocabulary import Outcome, RequestId, WorkerReply
from balancer.router.core.events import BatchReplied, ReplyArrived
from tests.faults.simulation.records.records import Attempt, Worker


def replies_by_request(
    attempt: Attempt, event: ReplyArrived | BatchReplied
) -> dict[RequestId, WorkerReply]:
    """Return the reply to each request. If the number of replies is wrong, they cannot be matched
    to the requests, and all count as garbled."""
    replies = (event.reply,) if isinstance(event, ReplyArrived) else event.replies
    if len(replies) != len(attempt.requests):
        return dict.fromkeys(attempt.requests, WorkerReply(Outcome.GARBLED))
    return dict(zip(attempt.requests, replies, strict=True))


def time_of_each_s(attempt: Attempt, event: ReplyArrived | BatchReplied, now: float) -> float:
    """Return the time per request: from the Forward to the reply, unless the worker says that its
    work took less."""
    took_s = now - attempt.started_at
    if event.took_s is not None:
        took_s = min(took_s, event.took_s)
    return took_s / len(attempt.requests)


def note_record(worker: Worker, outcomes: set[Outcome]) -> None:
    """Count a reply that came in time. A garbled reply is one bad attempt. Any other resets the
    worker's counts, unless all its requests had expired."""
    if Outcome.GARBLED in outcomes:
        worker.bad_attempts += 1
    elif outcomes - {Outcome.EXPIRED}:
        worker.bad_attempts = worker.ejections = 0
