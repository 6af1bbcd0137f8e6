"""Encode and decode the balancer's requests to workers, and encode the workers' replies.

Every worker imports this module when it starts. To keep that quick, code that workers do not need,
or that is slow to import, is in other modules.
"""

import math
from collections.abc import Mapping, Sequence
from itertools import repeat
from typing import Any

import msgpack

from balancer.protocol.wire.encoding import LARGE_BYTES, Blob, WireError, decode_map, to_duration_s
from balancer.protocol.wire.payloads import OFFER
from balancer.protocol.wire.size_limits import (
    BATCH_ENTRY_BYTES_MAX,
    BATCH_MAX,
    HEADER_BYTES_MAX,
    batch_header_bytes_max,
)
from balancer.protocol.wire.task import BEGIN, Task
from balancer.protocol.wire.trace_context import Trace
from balancer.system.text.error_words import KEY_REMOVED

LONE_FRAMES_MAX = 2
"""The most frames of a message with a single request: a header and a payload. A message with more
frames is a batch."""
PING = [msgpack.packb({"op": "ping"}), b""]
PONG_EACH = [msgpack.packb({"batch": "each", **OFFER})]
PONG_WHOLE = [msgpack.packb({"batch": "whole", **OFFER})]
"""The replies to a ping from a worker that takes batches. PONG_EACH says that its handler is called
for each request, PONG_WHOLE that it is called once for the whole batch."""
PONG_ALONE = [msgpack.packb({})]
"""The reply to a ping from a worker that takes no batches."""
IDLE_QUESTION = [msgpack.packb({"op": "ping", "idle": True}), b""]
"""The message that asks an idle worker whether it has background work, such as running threads,
that would be lost if it were stopped."""
DESCRIBING_PING = [msgpack.packb({"op": "ping", "describe": True}), b""]
"""The ping that asks a worker for its handler's descriptions (docstrings and JSON schemas). It is
sent as a second ping, and only if the worker has offered them in its first pong. The first ping
cannot carry this question, because a third-party worker may recognize a ping by comparing the whole
message."""
BACKGROUND_WORK_CHARACTERS_MAX = 200
EMPTY_REPLY = [b""]
"""The reply by which a worker declines a request, so that it goes to another worker."""
EXPIRED_REPLY = [msgpack.packb({"status": 504, "error": "expired before it began"}), b"\xc0"]
"""The reply to a request for which the handler has not been called, because its time was over
before the worker could begin it. The same reply is used in two other cases:

- A worker that runs several requests at once sends it while it is stopping, and for waiting
  requests that came from a previous balancer process.
- A worker that must not exceed ``max_requests`` sends it for those requests of a batch that are
  beyond this limit.
"""

DONE_REPLY = [msgpack.packb({"status": 204}), b"\xc0"]
"""The reply if the work is done, and its result is None: the request has a name, or the handler
never returns a value."""
DONE_WITH_VALUE_STATUS = 205
DONE_WITH_VALUE = msgpack.packb({"status": DONE_WITH_VALUE_STATUS})
"""Like the header of DONE_REPLY, but the second frame is the result: an empty text, or a chunk of a
``map`` in which some results are empty."""
RETURNED_NONE_REPLY = [msgpack.packb({"status": 404}), b"\xc0"]
"""The reply to a request without a name if its result is empty, although the handler returns a
value for other requests."""

NEXT, CLOSE = "next", "close"
"""The steps that the balancer can ask for in a stream that has begun: send the next chunk, or end
the stream."""
CHUNK_HEADER = msgpack.packb({"stream": "piece"})
END_REPLY = [msgpack.packb({"stream": "end"}), b"\xc0"]
"""The reply that ends a stream, because the handler has no more chunks or the client wants no
more."""
WAIT = "wait"
WAIT_MESSAGE = [msgpack.packb({"stream": WAIT}), b"\xc0"]
"""The message by which a worker asks whether the client of its request is still waiting. The
balancer answers yes with the same message, and no with the message from ``encode_close``."""

Packer = msgpack.Packer
_pack_header = Packer().pack
"""Packs a header with a shared packer, which takes half the time of ``msgpack.packb``. The packer
keeps a buffer as large as its largest value so far, so it is used only for headers."""
_new_tuple = tuple.__new__
"""Makes a named tuple in a third of the time that its constructor takes."""
_NIL = msgpack.packb(None)
_BIN_32 = b"\xc6"
_TYPES_ARE_LOST = (
    "the balancer has removed the request's Python types: set probe = true for this worker's pool"
)


# --- tasks ----------------------------------------------------------------------------------------


def encode_task(task: Task) -> list[Any]:
    """Encode one request for a worker, as ``decode_task`` reads it."""
    header: dict[str, Any] = {
        "id": task.id,
        "attempt": task.attempt,
        "remaining_ms": int((task.remaining_s or 0.0) * 1000),
    }
    if task.expires_at is not None:
        header["expires_at"] = task.expires_at
    if task.route is not None:
        header["route"] = task.route
    if task.declined:
        header["declined"] = task.declined
    if task.trace:
        header["trace"] = task.trace
    if not task.is_for_python:
        header["plain"] = True
    if task.is_flattened:
        header["types"] = False
    if task.stream:
        header["stream"] = task.stream
    elif task.wants_time:
        header["tell"] = True
    _add_shared_fields(header, task)
    return [_pack_header(header), task.payload]


def _add_shared_fields(header: dict[str, Any], task: Task) -> None:
    """Add the header fields that apply to all requests of a message, and that a batch therefore has
    only once."""
    if task.keeps_empty:
        header["on_empty"] = "answer"
    if task.move_on_s is not None:
        header["move_on_ms"] = int(task.move_on_s * 1000)


def encode_ping(trace: Trace | None) -> list[bytes]:
    """Encode the ping, the first message that the balancer sends to a worker."""
    return [msgpack.packb({"op": "ping", "trace": trace}), b""] if trace else PING


def encode_next(
    id: str,
    remaining_s: float,
    expires_at: float | None,
    move_on_s: float | None = None,
    bundle_bytes: int = 0,
) -> list[bytes]:
    """Encode the message that asks a worker for the next chunk of a streamed result."""
    header: dict[str, Any] = {"id": id, "remaining_ms": int(remaining_s * 1000), "stream": NEXT}
    if expires_at is not None:
        header["expires_at"] = expires_at
    if move_on_s is not None:
        header["move_on_ms"] = int(move_on_s * 1000)
    if bundle_bytes:
        header["bundle"] = bundle_bytes
    return [_pack_header(header), _NIL]


def encode_close(remaining_s: float | None) -> list[bytes]:
    """Encode the message that asks a worker to end its stream, with a time limit if it has one."""
    limit = {} if remaining_s is None else {"remaining_ms": int(remaining_s * 1000)}
    return [_pack_header({"stream": CLOSE, **limit}), _NIL]


def encode_batch(tasks: Sequence[Task]) -> list[Any]:
    """Encode two or more requests as one message to a worker, as ``decode_batch`` reads it. All or
    none of them have an ``expires_at``."""
    # Each field of ``columns`` holds that field of all tasks. That saves a Python loop over the
    # requests for each field.
    columns: Any = _new_tuple(Task, zip(*tasks, strict=True))
    first, payloads = tasks[0], columns.payload
    remaining_ms = [int((one or 0.0) * 1000) for one in columns.remaining_s]
    entries = [*zip(columns.id, columns.attempt, remaining_ms, columns.expires_at, strict=True)]
    fields: dict[str, Any] = {"batch": entries}
    if any(columns.route):
        fields["routes"] = [one or None for one in columns.route]
    if any(columns.declined):
        fields["declined"] = columns.declined
    if any(columns.trace):
        fields["traces"] = columns.trace
    if not all(columns.is_for_python):
        fields["plain"] = [not one for one in columns.is_for_python]
    if any(columns.is_flattened):
        fields["types"] = False
    _add_shared_fields(fields, first)
    if "traces" in fields and len(_pack_header(fields)) > batch_header_bytes_max(len(tasks)):
        # Together with very long routes, the requests' tracing data may not fit into the header.
        # Then leave the tracing data out, because delivering the requests matters more.
        del fields["traces"]
    return [_pack_header(fields), *payloads]


def decode_task(frames: Sequence[Blob]) -> Task:
    """Decode one request to a worker, with or without a header. Raise WireError if invalid."""
    if len(frames) == 1:
        return Task(frames[0])
    if len(frames) != 2:
        raise WireError(f"expected a header and a payload, got {len(frames)} frames")
    header, payload = frames
    fields = decode_map(header)
    if "types" in fields:
        raise WireError(_TYPES_ARE_LOST)
    get = fields.get
    is_ping = get("op") == "ping"
    if is_ping and get("idle") is True:
        return Task(payload, is_ping=True, asks_idle=True)
    if is_ping and get("describe") is True:
        return Task(payload, is_ping=True, asks_description=True)
    id = get("id")
    attempt = get("attempt")
    return _read_task(
        payload,
        [
            "" if id is None else id,
            1 if attempt is None else attempt,
            get("move_on_ms", get("remaining_ms")),
            get("expires_at"),
        ],
        get("route"),
        get("declined") or 0,
        get("trace"),
        get("plain", "remaining_ms" not in fields),  # only a balancer sends a time limit
        get("on_empty") == "answer",
        is_ping,
        get("tell") is True,
        get("stream"),
        get("bundle", 0),
    )


def decode_batch(frames: Sequence[Blob]) -> list[Task]:
    """Decode a message with several requests to a worker. Raise WireError if it is invalid."""
    header, payloads = frames[0], frames[1:]
    count = len(payloads)
    if not 2 <= count <= BATCH_MAX:
        raise WireError(f"a batch must have 2 to {BATCH_MAX} payloads, not {count}")
    fields = decode_map(header, batch_header_bytes_max(count))
    if "types" in fields:
        raise WireError(_TYPES_ARE_LOST)
    entries = _for_each(fields.get("batch"), count)
    routes = _for_each(fields.get("routes", [None] * count), count)
    declined = _for_each(fields.get("declined", [0] * count), count)
    traces = _for_each(fields.get("traces", [None] * count), count)
    plain = _for_each(fields.get("plain", [False] * count), count)
    keeps_empty = repeat(fields.get("on_empty") == "answer")
    # ``strict=False`` would cost 0.1 µs for each message.
    tasks = [*map(_read_task, payloads, entries, routes, declined, traces, plain, keeps_empty)]  # noqa: B912
    if (limit_s := to_duration_s(fields.get("move_on_ms"), "move_on_ms")) is None:
        return tasks
    return [one._replace(remaining_s=min(one.remaining_s or 0.0, limit_s)) for one in tasks]


def _for_each(entries: Any, count: int) -> list[Any]:
    if type(entries) is not list or len(entries) != count:
        raise WireError(
            f"the field 'batch' must be an array with an entry for each of the {count} payloads"
        )
    return entries


def _read_task(
    payload: Blob,
    entry: Any,
    route: Any,
    declined: Any,
    trace: Any,
    plain: Any,
    keeps_empty: bool,
    is_ping: bool = False,
    wants_time: bool = False,
    stream: Any = None,
    bundle_bytes: Any = 0,
) -> Task:
    """Return the request with these header fields, or raise WireError if one has the wrong type.
    The checks are inline, because a call for each would cost more than the decoding."""
    if type(entry) is not list or len(entry) != 4:
        raise WireError("a batch entry must be an array of 4 items")
    id, attempt, remaining_ms, expires_at = entry
    remaining_s = to_duration_s(remaining_ms, "remaining_ms")
    if type(id) is not str:
        raise WireError("the field 'id' must be of type str")
    if type(attempt) is not int:  # isinstance would accept True as an int
        raise WireError("the field 'attempt' must be of type int")
    if type(declined) is not int:
        raise WireError("the field 'declined' must be of type int")
    if expires_at is not None and type(expires_at) is not float:
        raise WireError("the field 'expires_at' must be of type float")
    if route is not None and type(route) is not str:
        raise WireError("the field 'route' must be of type str")
    if stream is not None and stream not in (BEGIN, NEXT, CLOSE, WAIT):
        raise WireError(f"stream must be {BEGIN}, {NEXT} or {CLOSE}")
    fields = (
        payload,
        id,
        attempt,
        remaining_s,
        expires_at,
        is_ping,
        wants_time,
        route,
        stream,
        declined,
        keeps_empty,
        False,  # asks_idle
        trace if type(trace) is dict else None,
        plain is not True,  # is_for_python
        False,  # asks_description
        None,  # move_on_s
        False,  # is_flattened
        bundle_bytes if type(bundle_bytes) is int else 0,
    )
    return _new_tuple(Task, fields)


# --- replies --------------------------------------------------------------------------------------


def encode_value(value: Any) -> list[bytes]:
    """Encode a result that has only msgpack's own types."""
    if type(value) is bytes and len(value) >= LARGE_BYTES:
        # The packer would give the same result, but it would copy the large value twice.
        return [encode_bytes([value])]
    # Do not reuse a packer here: it would keep as much memory as the largest result took.
    return [Packer().pack(value)]


def encode_bytes(parts: Sequence[bytes | memoryview]) -> bytes:
    """Concatenate the parts, and encode the result as a single msgpack ``bytes`` value."""
    return b"".join((_BIN_32, sum(map(len, parts)).to_bytes(4, "big"), *parts))


def encode_timed(reply: list[bytes], took_s: float) -> list[bytes]:
    """Add the handler's duration to a successful reply. Return other replies unchanged."""
    if len(reply) != 1 or not reply[0]:
        return reply
    return [_pack_header({"took_us": max(1, int(took_s * 1e6))}), reply[0]]


def encode_error(status: int, error: str) -> list[bytes]:
    return [msgpack.packb({"status": status, "error": error}), _NIL]


def encode_bad_request(error: str, http_status: int) -> list[bytes]:
    """Encode the reply for a handler that has raised ``BadRequest``. The reply's ``status`` is
    always 400, and the status for HTTP clients goes into a separate field. If it were sent as
    ``status``, the balancer would read a 404 as "the handler returned None", and try another
    worker."""
    if http_status == 400:
        return encode_error(400, error)
    return [msgpack.packb({"status": 400, "error": error, "http_status": http_status}), _NIL]


def encode_exception(error: str, error_type: str, traceback: str) -> list[bytes]:
    """Encode the reply for a handler's exception.

    The exception's class name and traceback would not fit into the header, especially in a batch.
    So they are sent in the frame that normally holds the result.
    """
    details = {"error_type": error_type, "traceback": traceback}
    return [encode_error(500, error)[0], msgpack.packb(details, unicode_errors="replace")]


def encode_not_json(error: str, problem: str) -> list[bytes]:
    """Encode the reply to an HTTP call whose result JSON cannot represent. ``problem`` may quote
    the result, so it is kept apart from ``error``, which logs and traces show."""
    return [encode_error(500, error)[0], msgpack.packb({"not_json": problem})]


def encode_retry(error: str, delay_s: float) -> list[bytes]:
    """Encode a worker's reply that asks for a retry after ``delay_s``; 0 means the default."""
    fields = {"status": RETRY_STATUS, "error": error, "retry_after_ms": math.ceil(delay_s * 1000)}
    return [_pack_header(fields), _NIL]


RETRY_STATUS = 503


def encode_batch_reply(replies: Sequence[list[bytes]], took_s: float = 0.0) -> list[bytes]:
    """Encode a worker's replies to a batch of requests as one message. If none is an error, include
    their total duration."""
    values = [reply[-1] for reply in replies]
    if sum(map(len, replies)) == len(replies):
        return [_pack_header({"batch": len(values), "took_us": max(1, int(took_s * 1e6))}), *values]
    entries = [None if len(reply) == 1 else msgpack.unpackb(reply[0]) for reply in replies]
    fields: dict[str, Any] = {"batch": entries}
    if not any(entry and "error" in entry for entry in entries):
        fields["took_us"] = max(1, int(took_s * 1e6))
    header = msgpack.packb(fields)
    if len(header) > batch_header_bytes_max(len(entries)):
        header = msgpack.packb({"batch": [entry and _shortened(entry) for entry in entries]})
    return [header, *values]


def _shortened(entry: dict[str, Any]) -> dict[str, Any]:
    """Return an entry of a batch reply with its error text cut, so that the whole header fits."""
    if "error" not in entry:
        return entry
    room_bytes = BATCH_ENTRY_BYTES_MAX - len(msgpack.packb(entry | {"error": ""})) - _STR_BYTES
    text: bytes = entry["error"].encode()[:room_bytes]
    return entry | {"error": text.decode(errors="ignore")}


_STR_BYTES = 2
"""How many more bytes msgpack needs for the length of a shortened error text than for that of an
empty string."""


def mark_as_last(reply: list[bytes]) -> list[bytes]:
    """Add a flag to a worker's reply that tells the balancer to send it no more requests."""
    if len(reply) == 1:
        return [_pack_header({"took_us": None, "last": True}), reply[0]]
    return [msgpack.packb({**msgpack.unpackb(reply[0]), "last": True}), *reply[1:]]


def mark_as_not_entered(reply: list[bytes]) -> list[bytes]:
    """Add a flag to a reply with status 400, to say that the request was refused before the user's
    function was called, for example because an argument is missing."""
    return [msgpack.packb({**msgpack.unpackb(reply[0]), "entered": False}), *reply[1:]]


def encode_idle_answer(background_work: str) -> list[bytes]:
    """Encode the reply to IDLE_QUESTION. The text is empty if there is no background work."""
    text = background_work[:BACKGROUND_WORK_CHARACTERS_MAX]
    return [msgpack.packb({"background_work": text}, unicode_errors="replace")]


def add_to_pong(pong: bytes, **fields: Mapping[str, float] | str | int) -> bytes:
    """Add fields to a worker's reply to a ping, and return the new reply. A field is left out if
    its value is empty. If it would make the reply larger than HEADER_BYTES_MAX, the fields after
    it are left out, too."""
    for key, value in fields.items():
        packed: bytes = msgpack.packb({**msgpack.unpackb(pong), key: value})
        if value:
            if len(packed) > HEADER_BYTES_MAX:
                break
            pong = packed
    return pong


def with_descriptions(pong: bytes, descriptions: str | None) -> bytes:
    """Add the handler's descriptions (docstrings and JSON schemas) to a worker's reply to a ping.
    If ``descriptions`` is None, add only a flag that offers them on request, provided that the flag
    fits into the size limit."""
    fields = {"describes": True} if descriptions is None else {"descriptions": descriptions}
    packed: bytes = msgpack.packb(msgpack.unpackb(pong) | fields)
    return pong if descriptions is None and len(packed) > HEADER_BYTES_MAX else packed


KEY_REMOVED_REPLY = encode_error(401, KEY_REMOVED)
"""The reply to a request that came over an encrypted connection whose secret key has since been
removed from the worker's key file. The handler has not been called. The balancer then connects
again with another key."""
CLEANUP_TIMEOUT_S = 30.0
"""The time that a worker gets for a ping, or for the order to close a stream, if the message names
no limit. Both may close a handler's generator, and so run user code that could hang."""


def time_limit_s(frames: Sequence[Blob]) -> float:
    """Return how many seconds a worker has to answer this message. If the message names no limit,
    that is CLEANUP_TIMEOUT_S for an ordinary ping and for the order to close a stream, and
    otherwise infinite."""
    fields = _header(frames)
    try:
        if "batch" in fields:
            return float(max([entry[2] for entry in fields["batch"]]) / 1000)
        return float(fields["remaining_ms"] / 1000)
    except LookupError, TypeError, ValueError:
        if fields.get("idle") is True:
            # This ping asks about background work, which may itself delay the answer.
            return math.inf
        is_cleanup = fields.get("op") == "ping" or fields.get("stream") == CLOSE
        return CLEANUP_TIMEOUT_S if is_cleanup else math.inf


def holds_ping(frames: Sequence[Blob]) -> bool:
    """Return True if the message is a ping: the ordinary one, or IDLE_QUESTION."""
    return len(frames) == 2 and not frames[1] and _header(frames).get("op") == "ping"


def continues_stream(frames: Sequence[Blob]) -> bool:
    """Return True if the message is a further step of the request that the worker already has (next
    chunk, close or wait), and not a new request."""
    return len(frames) == 2 and _header(frames).get("stream") in (NEXT, CLOSE, WAIT)


def _header(frames: Sequence[Blob]) -> dict[str, Any]:
    if len(frames) == 1:
        return {}
    try:
        return decode_map(frames[0], batch_header_bytes_max(len(frames) - 1))
    except WireError:
        return {}
