"""Valid input of each kind, from which the damaged input is made."""

from functools import cache

from msgpack import packb

from balancer.protocol.values.payloads import pack_value
from balancer.protocol.wire import worker_messages
from balancer.protocol.wire.client_request import encode_header
from balancer.protocol.wire.task import Task
from balancer.protocol.wire.zmtp import curve_handshake, zmtp_frames
from balancer.protocol.wire.zmtp.zmtp_frames import encode_command

SIGNATURE = zmtp_frames.GREETING[:10]
CURVE_OPENING = curve_handshake.GREETING + encode_command(b"HELLO", b"\x01" + bytes(193))
_READY = zmtp_frames.encode_ready(b"REP")
SERVER_OPENINGS = [
    zmtp_frames.GREETING + _READY,
    zmtp_frames.GREETING + b"\x06" + bytes(7) + _READY[1:],  # its size in 8 bytes
    zmtp_frames.GREETING.replace(b"\x03\x01", b"\x03\x00") + _READY + encode_command(b"PONG"),
    zmtp_frames.GREETING + curve_handshake.REFUSAL,
    curve_handshake.GREETING + encode_command(b"WELCOME", bytes(160)) + _READY,
    SIGNATURE + b"\x01\x04",
    b"\x05\x00name",
    b"HTTP/1.0 400 Bad Request\r\n\r\n",
]
HEADERS = [
    encode_header(timeout_ms=500, try_timeout_ms=100.5, once=True, id=b"id", priority=0),
    encode_header(route="resize", key="user", id="id"),
    encode_header(hello=True, cancel=True, id=b"id"),
    encode_header(hello=True, stream=b"stream"),
    encode_header(hello=True, next=b"stream"),
]


@cache
def payloads():
    """Return plain and typed payloads."""
    import numpy

    from tests.support.values.samples import TYPED

    arrays = [numpy.zeros((2, 2), kind) for kind in ("?", "i2", "c8", "U3", "S2", "M8[s]")]
    plain = [None, "text", b"bytes", {"a": [1, 2.5, {"b": None}], 3: 4}, {(1, 2): 3}]
    return [pack_value(value) for value in (*plain * 3, *TYPED, *arrays, TYPED)]


def request(dice):
    """Return the frames of a client's message."""
    envelope = dice.choice(([b""], [b"id", b""], [b"proxy", b"", b"id", b""]))
    return [*envelope, *dice.sample(HEADERS, dice.randrange(2)), dice.choice(payloads())]


def task(dice):
    """Return the frames of a message to a worker."""
    expires_at, route = dice.choice((None, 1e9)), dice.choice((None, "resize"))
    first, second = (Task(body, "id", 1, 5.0, expires_at) for body in dice.sample(payloads(), 2))
    first = first._replace(wants_time=True, route=route, declined=dice.randrange(2))
    return dice.choice(
        [
            worker_messages.encode_task(first),
            worker_messages.encode_batch([first, second]),
            worker_messages.encode_next("id", 5.0, expires_at),
            worker_messages.PING,
        ]
    )


def worker_reply(dice):
    """Return the frames of a worker's message. A batch has two replies."""
    value = [dice.choice(payloads())]
    errors = [worker_messages.encode_error(500, "error"), worker_messages.encode_retry("busy", 1)]
    errors.append(worker_messages.encode_exception("Corrupt: no", "jobs.Corrupt", "Traceback"))
    single = [value, value, *errors, worker_messages.DONE_REPLY, worker_messages.EMPTY_REPLY]
    return dice.choice(
        [
            *single,
            *[worker_messages.encode_batch_reply(dice.sample(single, 2))] * 3,
            worker_messages.encode_timed(value, 0.1),
            [worker_messages.CHUNK_HEADER, *value],
            worker_messages.PONG_EACH,
        ]
    )


REFUSAL = packb(
    {"status": 503, "error": "text", "reason": "exhausted", "attempts": 1, "may_have_run": True}
    | {"tried": [{"worker": "a-1", "why": "died", "ms": 1.5}], "retry_after_ms": 5, "id": b"id"}
)
