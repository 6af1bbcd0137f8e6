"""The events by which a worker sends the chunks of a stream or asks for a later attempt."""

from balancer.protocol.vocabulary import (
    CHUNK_STATUS,
    END_STATUS,
    ClientId,
    Outcome,
    RetryLater,
    WorkerReply,
)
from balancer.router.core.events import (
    ChunkArrived,
    ChunkAsked,
    ReplyArrived,
    RequestArrived,
    StreamClosed,
)
from tests.support.core.story import (
    request,
    worker_id,
)


def later(worker: str, delay_s: float = 0.0) -> ReplyArrived:
    return ReplyArrived(
        worker_id(worker), RetryLater(Outcome.RETRY, error="locked", delay_s=delay_s)
    )


ID = b"s"
ENDS_STREAM = "end the stream of a"


def begins(number: int, client: str = "client", **wishes: object) -> RequestArrived:
    return request(number, client, stream=ID, **wishes)


def asks(number: int, client: str = "client", **wishes: object) -> ChunkAsked:
    return ChunkAsked(request(number, client, **wishes), ID)


def closes(client: str = "client") -> StreamClosed:
    return StreamClosed(ClientId(client.encode()), ID)


def chunk(worker: str) -> ChunkArrived:
    return ChunkArrived(worker_id(worker), WorkerReply(Outcome.ANSWER, CHUNK_STATUS, b"\x01"))


def end(worker: str) -> ChunkArrived:
    return ChunkArrived(worker_id(worker), WorkerReply(Outcome.ANSWER, END_STATUS, b"\xc0"))
