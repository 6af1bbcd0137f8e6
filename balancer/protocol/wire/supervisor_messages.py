"""A balancer's orders to the supervisor of a remote worker, and the worker's answers.

The supervisor cannot decrypt the balancer's connection to the worker. So an order is sent to the
worker itself, between two other messages, or, if the worker has lanes, on its control channel
("lane 0" in ``lane_messages.py``). The worker passes the order on to its supervisor, and answers at
once. An order and an answer each have two frames: HEADER and a msgpack map. A balancer sends orders
only if the supervisor has announced in its ZeroMQ handshake that it accepts orders.
"""

from collections.abc import Sequence
from typing import NamedTuple

import msgpack

from balancer.protocol.wire.encoding import Blob, map_or_empty
from balancer.protocol.wire.worker_messages import encode_error
from balancer.system.text.error_words import WORKER_STOPS

HEADER = msgpack.packb({"op": "supervise"})
STOPPING_REPLY = encode_error(504, WORKER_STOPS)
"""The reply to a request that arrives when the worker is already stopping. The handler has not been
called."""


class Order(NamedTuple):
    """What the balancer asks of a remote worker's supervisor. Sending the same order again has no
    further effect."""

    max_requests: int = 0
    max_rss_bytes: int = 0
    memory_limit_bytes: int = 0
    """This field and the two before it are the limits of the worker's pool. 0 means none."""
    test: str = ""
    """The id of an import test. When it changes, the supervisor tests whether the handler's code,
    as it is on the disk now, can be imported."""
    test_timeout_s: float = 0.0
    must_restart: bool = False
    """True if the worker is to end and be replaced by a new process. The balancer sends it no
    further request."""
    is_strict: bool = False
    """True if the worker is to exit by itself as soon as it reaches ``max_requests`` or
    ``max_rss``, instead of serving on until the balancer orders its restart."""


class Answer(NamedTuple):
    """A worker's answer to an order: the state of its process."""

    is_limited: bool = False
    """True if the worker has a limit ``max_requests``, ``max_rss`` or ``background_timeout``, from
    the order or from its own options."""
    exceeded: str = ""
    """A text for the log that says which of these limits the worker has reached. Empty if none."""
    tested: str = ""
    """The id (``Order.test``) of the latest import test that has finished."""
    error: str = ""
    """Why that import test has failed. Empty if it has succeeded."""
    last_death: str = ""
    """Where the latest process before this one has died in a request: the name of its link in
    hexadecimal (``zmtp/exit_question.py``), a space, and the line of the user's code."""


def encode(message: Order | Answer) -> list[bytes]:
    return [HEADER, msgpack.packb(message._asdict())]


def decode[Message: (Order, Answer)](kind: type[Message], frames: Sequence[Blob]) -> Message:
    """Decode an order or an answer. A field that is missing or invalid gets its default."""
    fields = map_or_empty(frames[-1])
    defaults = kind._field_defaults
    return kind(
        **{k: v for k, v in fields.items() if k in defaults and type(v) is type(defaults[k])}
    )
