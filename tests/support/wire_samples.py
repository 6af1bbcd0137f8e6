"""Sample messages, and steps that the tests of the message formats share."""

from collections.abc import Sequence
from typing import Any, NamedTuple

import msgpack

from balancer.protocol.vocabulary import AttemptFailure, FailedAttempt, WorkerReply
from balancer.protocol.wire import client_request
from balancer.protocol.wire.client_request import Header, Unreadable
from balancer.protocol.wire.encoding import Blob
from balancer.protocol.wire.worker_reply import decode_worker_reply

PAYLOAD = msgpack.packb("hello")


class Incoming(NamedTuple):
    """What was read."""

    header: Header
    payload: Blob


def read(*body: bytes, envelope: Sequence[bytes] = ()) -> Incoming | Unreadable:
    found = client_request.decode_request([*envelope, b"", *body])
    return found if isinstance(found, Unreadable) else Incoming(*found)


def accepted(*body: bytes, envelope: Sequence[bytes] = ()) -> Incoming:
    incoming = read(*body, envelope=envelope)
    assert isinstance(incoming, Incoming), incoming
    return incoming


def refused(*body: bytes, envelope: Sequence[bytes] = ()) -> Unreadable:
    incoming = read(*body, envelope=envelope)
    assert isinstance(incoming, Unreadable), incoming
    return incoming


def pack(value: Any) -> bytes:
    return bytes(msgpack.packb(value))


def nested(depth: int) -> bytes:
    return b"\x91" * depth + b"\x01"


TRIED = (
    FailedAttempt("server1-1", AttemptFailure.DIED, 0.31204),
    FailedAttempt("server1-2", AttemptFailure.EMPTY, 0.0004),
)

LIMIT_BYTES = 1000


def classified(*frames: bytes, is_trusted: bool = False) -> WorkerReply:
    return decode_worker_reply(frames, LIMIT_BYTES, is_trusted)
