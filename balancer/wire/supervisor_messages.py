"""A balancer's orders to the supervisor of a remote worker, and the worker's answers.

The supervisor cannot decrypt, so an order goes to the worker on its encrypted link, between two
other messages or in lane 0. The worker passes it on, and answers at once. Both messages are HEADER
and a map. A balancer sends orders only if the supervisor's greeting says that it takes them.
"""

from collections.abc import Sequence
from typing import NamedTuple, TypeVar

import msgpack

from balancer.wire.encoding import Blob, WireError, decode_map
from balancer.wire.worker_messages import encode_error

HEADER = msgpack.packb({"op": "supervise"})
STOPPING_REPLY = encode_error(504, "the worker stops")
"""The reply to a request that has crossed the end of the worker. It has not begun."""


class Order(NamedTuple):
    """What the balancer wants. To repeat an order changes nothing."""

    max_requests: int = 0
    max_rss_bytes: int = 0
    memory_limit_bytes: int = 0
    """The limits of the worker's pool, or 0."""
    test: str = ""
    """A new text has the supervisor test the import of the code on its disk."""
    test_timeout_s: float = 0.0
    must_restart: bool = False
    """The worker gets no further request. It is to end, and the next one to start."""


class Answer(NamedTuple):
    """The state of one worker process."""

    is_limited: bool = False
    """True if it has ``max_requests`` or ``max_rss``, from the order or as its own option."""
    exceeded: str = ""
    """Which of the two it has reached, as a text for the log."""
    tested: str = ""
    """The ``test`` of the latest import that has ended."""
    error: str = ""
    """Why that import has failed, if it has."""


_Message = TypeVar("_Message", Order, Answer)


def encode(message: Order | Answer) -> list[bytes]:
    return [HEADER, msgpack.packb(message._asdict())]


def decode(kind: type[_Message], frames: Sequence[Blob]) -> _Message:
    """Decode an order or an answer. A field that is missing or invalid gets its default."""
    try:
        fields = decode_map(frames[-1])
    except WireError:
        fields = {}
    defaults = kind._field_defaults
    return kind(
        **{k: v for k, v in fields.items() if k in defaults and type(v) is type(defaults[k])}
    )
