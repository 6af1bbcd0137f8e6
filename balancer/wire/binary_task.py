"""A request as a worker gets it (``Task``), and a fast binary header for it.

Where its fields suffice, the balancer uses the binary ("fixed") header instead of a msgpack map for
workers on its own machine. For a single request, ``struct`` unpacks this header together with the
head of its message, in a quarter of the time that decoding msgpack and checking each field takes.
For a request in a batch it makes no difference. The header can hold an absolute time, because
balancer and worker share one clock (CLOCK_MONOTONIC). All numbers are little-endian.
"""

from collections.abc import Iterable, Sequence
from itertools import starmap
from struct import Struct
from typing import Any, NamedTuple

from balancer.wire.encoding import Blob, WireError
from balancer.wire.trace_context import Trace

FIXED = b"\xc1"
"""The first byte of a binary header. No msgpack value begins with this byte, so a worker can tell
the two kinds of header apart."""
WANTS_TIME, KEEPS_EMPTY, BEGINS_STREAM, HAS_ROUTE, RAW = 1, 2, 4, 8, 16
"""The flags in a binary header. With HAS_ROUTE, the request's id is followed by a NUL byte and its
route."""
BEGIN = "begin"
_HEAD, _ENTRY, _LONE = Struct("<cB"), Struct("<Idd"), Struct("<cBIdd")
_HEAD_BYTES, _ENTRY_BYTES, FIXED_BYTES = _HEAD.size, _ENTRY.size, _LONE.size
_MESSAGE = Struct("<QQQcBIdd")
"""The layout of the start of a single request on the Unix stream: the head that
``unix_stream_frames`` writes for two frames, and then the binary header up to the id. The id and
the payload follow it."""
unpack_head, SHORTEST_BYTES = _MESSAGE.unpack_from, _MESSAGE.size
HEADER_AT = SHORTEST_BYTES - FIXED_BYTES
_ID_SEPARATOR = "\0"


class Task(NamedTuple):
    """A request as a worker gets it: its payload, still in msgpack, and its header fields."""

    payload: Blob
    id: str = ""
    attempt: int = 1
    remaining_s: float | None = None
    expires_at: float | None = None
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
    """True if the answer may have arrays as their memory."""
    asks_description: bool = False
    """True for a ping that asks for the descriptions of the handler, for the HTTP gateway."""


def pack_task(id: str, attempt: int, remaining_s: float, expires_at: float, flags: int) -> bytes:
    """Encode the binary header of one request from the balancer to a local worker."""
    return _LONE.pack(FIXED, flags, attempt, remaining_s, expires_at) + id.encode()


def unpack_task(frames: Sequence[Blob]) -> Task | None:
    """Decode the frames of a request to a worker if it has the binary header, else return None.
    Raise WireError if that header is too short."""
    header = frames[0]
    if len(frames) != 2 or type(header) is not bytes or header[:1] != FIXED:
        return None
    if len(header) < FIXED_BYTES:
        raise WireError(f"a fixed header of {len(header)} bytes")
    _, flags, attempt, remaining_s, expires_at = _LONE.unpack_from(header)
    id, _, route = str(header[FIXED_BYTES:], errors="replace").partition(_ID_SEPARATOR)
    return Task(
        frames[1],
        id,
        attempt,
        remaining_s,
        expires_at,
        wants_time=flags & WANTS_TIME != 0,
        route=route if flags & HAS_ROUTE else None,
        stream=BEGIN if flags & BEGINS_STREAM else None,
        keeps_empty=flags & KEEPS_EMPTY != 0,
        raw=flags & RAW != 0,
    )


def task_of(message: bytes) -> Task:
    """Decode a complete message from the balancer's Unix socket that is known to hold one request
    with the binary header."""
    payload_at = HEADER_AT + unpack_head(message)[1]
    task = unpack_task((message[HEADER_AT:payload_at], message[payload_at:]))
    assert task is not None
    return task


def whole_task_of(chunk: bytes) -> Task | None:
    """Decode bytes from the balancer's Unix socket if they are one whole request with the binary
    header. Otherwise return None."""
    if len(chunk) < SHORTEST_BYTES:
        return None
    count, header_bytes, payload_bytes = unpack_head(chunk)[:3]
    payload_at = HEADER_AT + header_bytes
    if count != 2 or header_bytes < FIXED_BYTES or payload_at + payload_bytes != len(chunk):
        return None
    return unpack_task((chunk[HEADER_AT:payload_at], chunk[payload_at:]))


def route_in(message: bytes, payload_at: int) -> str:
    """Return the route in a complete message that has the flag HAS_ROUTE."""
    return str(message[SHORTEST_BYTES:payload_at].partition(b"\0")[2], errors="replace")


def pack_message(
    id: str,
    attempt: int,
    remaining_s: float,
    expires_at: float,
    flags: int,
    payload: bytes,
    route: str | None = None,
) -> bytes:
    """Encode one request as a complete message for a local worker's Unix socket."""
    if route is not None:
        id, flags = id + _ID_SEPARATOR + route, flags | HAS_ROUTE
    name = id.encode()
    return b"".join(
        (
            _MESSAGE.pack(
                2,
                FIXED_BYTES + len(name),
                len(payload),
                FIXED,
                flags,
                attempt,
                remaining_s,
                expires_at,
            ),
            name,
            payload,
        )
    )


def pack_tasks(ids: Iterable[str], numbers: Iterable[tuple[Any, ...]], flags: int = 0) -> bytes:
    """Encode the binary header of a batch of requests, with each one's id, attempt and times."""
    packed = starmap(_ENTRY.pack, numbers)
    return b"".join((_HEAD.pack(FIXED, flags), *packed, _ID_SEPARATOR.join(ids).encode()))


def unpack_tasks(header: bytes, payloads: Sequence[Blob]) -> list[Task]:
    """Decode a batch of requests that has the binary header. Raise WireError if it is invalid."""
    names_at = _HEAD_BYTES + len(payloads) * _ENTRY_BYTES
    ids = str(header[names_at:], "latin-1").split(_ID_SEPARATOR)
    if len(header) < names_at or len(ids) != len(payloads):
        raise WireError(f"a fixed header that is not of {len(payloads)} tasks")
    entries: Iterable[tuple[int, float, float]] = _ENTRY.iter_unpack(header[_HEAD_BYTES:names_at])
    keeps, raw = header[1] & KEEPS_EMPTY != 0, header[1] & RAW != 0
    # ``tuple.__new__`` skips the Python code in ``Task(...)``. That saves half a microsecond for
    # each request, which counts in a batch, where a request costs little else.
    rest = Task(b"", keeps_empty=keeps, raw=raw)[Task._fields.index("is_ping") :]
    return [
        tuple.__new__(Task, (data, id, attempt, left_s, end, *rest))
        for data, id, (attempt, left_s, end) in zip(payloads, ids, entries, strict=True)
    ]
