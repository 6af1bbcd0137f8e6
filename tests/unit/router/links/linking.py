"""Open a link to a worker, and send it requests."""

from collections.abc import Callable

import msgpack

from balancer.protocol.vocabulary import Outcome, WorkerId, WorkerReply
from balancer.router.core.events import ReplyArrived, WorkerConnected, WorkerLost, WorkerReady
from balancer.router.links.link import Link
from tests.support.link_events import read_until

WORKER = WorkerId("w-1", 1)
MAX_BODY_BYTES = 1000
TASK = [msgpack.packb({"id": "r1"}), msgpack.packb("do it")]


Dial = Callable[..., Link]


def ready(link: Link) -> Link:
    assert read_until(link, WorkerReady) == [WorkerConnected(WORKER), WorkerReady(WORKER)]
    return link


def lost(link: Link) -> WorkerLost:
    """The last thing that it tells."""
    event = read_until(link, WorkerLost)[-1]
    assert isinstance(event, WorkerLost)
    return event


ANSWER = msgpack.packb("done")


def answered(link: Link) -> None:
    assert read_until(link, ReplyArrived) == [
        ReplyArrived(WORKER, WorkerReply(Outcome.ANSWER, value=ANSWER))
    ]
