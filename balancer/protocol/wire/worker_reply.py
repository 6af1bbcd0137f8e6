"""Worker → balancer: decode and classify a worker's reply.

A reply is *garbled* if it is invalid, and *empty* if the worker declines the request so that
another worker gets it. ``max_body`` is the user's option that limits the size of a request or a
result.
"""

from collections.abc import Mapping, Sequence
from typing import Any

import msgpack

from balancer.protocol.fast_dataclass import record
from balancer.protocol.vocabulary import (
    CHUNK_STATUS,
    END_STATUS,
    BadRequestReply,
    NotEntered,
    Outcome,
    RetryLater,
    TurnedAway,
    WorkerReply,
)
from balancer.protocol.wire.encoding import Blob, WireError, decode_map, map_or_empty, read_field
from balancer.protocol.wire.payloads import is_marked, split, view_of
from balancer.protocol.wire.size_limits import (
    EXCEPTION_BYTES_MAX,
    batch_header_bytes_max,
)
from balancer.protocol.wire.worker_messages import (
    DONE_WITH_VALUE_STATUS,
    RETRY_STATUS,
)
from balancer.system.text.error_words import MAX_BODY
from balancer.system.text.number_format import size

_EMPTY = WorkerReply(Outcome.EMPTY)
_EXPIRED = WorkerReply(Outcome.EXPIRED)
_WITHOUT_VALUE = {
    204: WorkerReply(Outcome.DONE),
    404: WorkerReply(Outcome.NOTHING),
    504: _EXPIRED,
}
"""The replies that carry neither a result nor an error text, by the status in their header."""
_EMPTY_RESULTS = (
    *(b"\xc0", b"\xa0", b"\xd9\0", b"\xda\0\0", b"\xdb\0\0\0\0"),
    *(b"\xc4\0", b"\xc5\0\0", b"\xc6\0\0\0\0"),
)
"""Each way to write None, "" and b"" in msgpack, which allows a size field of several lengths."""
_ONE_FRAME = "reply with one frame, which is a msgpack value or empty"


@record
class HandlerRaised(WorkerReply):
    """A worker's reply that reports an exception of its handler, with its class and traceback."""

    error_type: str = ""
    traceback: str = ""


@record
class NotJson(WorkerReply):
    """A worker's reply that JSON cannot represent the result of an HTTP call. Only the caller gets
    ``problem``, because it may quote the result."""

    problem: str = ""


def decode_worker_reply(
    frames: Sequence[Blob], max_body_bytes: int, is_trusted: bool
) -> WorkerReply:
    """Decode a worker's reply, and classify it: an answer, an empty reply, garbled and so on.

    Unless the worker ``is_trusted``, its result is checked to be valid msgpack. The result is
    copied into the client's reply undecoded, so an invalid one would make that whole reply
    unreadable.
    """
    value = frames[-1]
    if len(frames) > 2:
        return _garbled(f"it has more than two frames; {_ONE_FRAME}")
    if len(value) > max_body_bytes:
        reply = decode_worker_reply(frames, len(value), is_trusted)
        return reply if _fits(reply, value, max_body_bytes) else _too_large(len(value))
    if is_trusted and len(frames) == 1 and value and type(value) is bytes:
        return WorkerReply(Outcome.ANSWER, 200, value)
    try:
        if len(frames) == 1:
            return _read_value(value, is_trusted)
        fields = _read_header(frames[0])
        if "took_us" in fields:
            return _read_value(value, is_trusted)
        if "stream" in fields:
            return _read_chunk(fields, value, is_trusted)
        return _read_error(fields, value)
    except WireError as error:
        return _garbled(str(error))


def is_empty_result(frames: Sequence[Blob]) -> bool:
    """Return True if a worker's reply is the result None, "" or b"" in msgpack."""
    return len(frames) == 1 and frames[0] in _EMPTY_RESULTS


def _garbled(cause: str) -> WorkerReply:
    """Return the record for an invalid reply. ``cause`` appears in the log, and in the 503 error
    that the client gets if no other worker answers."""
    return WorkerReply(Outcome.GARBLED, error=cause)


def _read_header(frame: Blob) -> Mapping[str, Any]:
    try:
        return decode_map(frame)
    except WireError:
        raise WireError(f"the first of its two frames is not a msgpack map; {_ONE_FRAME}") from None


def decode_batch_reply(
    frames: Sequence[Blob], count: int, max_body_bytes: int, is_trusted: bool
) -> tuple[tuple[WorkerReply, ...], float | None]:
    """Decode a worker's reply to a batch into one reply for each of ``count`` requests, and the
    total duration if it is reported. If one reply is invalid, all count as invalid."""
    header, values = frames[0], frames[1:]
    if len(values) != count:
        return (_garbled("it must have a header, and one frame for each request"),) * count, None
    try:
        fields = decode_map(header, batch_header_bytes_max(count))
        replies = _read_batch(fields, values, is_trusted)
    except WireError as error:
        return (_garbled(str(error)),) * count, None
    if max(map(len, values)) > max_body_bytes and not all(
        _fits(reply, value, max_body_bytes) for reply, value in zip(replies, values, strict=True)
    ):
        return (_too_large(max(map(len, values))),) * count, None
    if fields.get("last") is True:
        replies = [TurnedAway(Outcome.EXPIRED) if one is _EXPIRED else one for one in replies]
    return tuple(replies), _took_s(fields)


def _too_large(size_bytes: int) -> WorkerReply:
    fix = f"return a smaller result, or raise {MAX_BODY}"
    return _garbled(f"it is larger than {MAX_BODY}, at {size(size_bytes)}; {fix}")


def _fits(reply: WorkerReply, value: Blob, max_body_bytes: int) -> bool:
    """Return True if a reply's value is within ``max_body``, or is the traceback of an exception.

    A traceback is exempt, because otherwise its reply would count as garbled, and the handler would
    run again on another worker.
    """
    return len(value) <= max_body_bytes or type(reply) in (HandlerRaised, NotJson)


def decode_took_s(frames: Sequence[Blob]) -> float | None:
    """Return how long the handler took according to a worker's reply, or None."""
    return _took_s(map_or_empty(frames[0]))


def is_marked_as_last(frames: Sequence[Blob]) -> bool:
    """Return True if the worker says with this reply that it takes no more requests."""
    header = frames[0]
    if len(frames) == 1 or (isinstance(header, bytes) and b"last" not in header):
        return False
    return map_or_empty(header, batch_header_bytes_max(len(frames) - 1)).get("last") is True


def _took_s(fields: Mapping[str, Any]) -> float | None:
    took_us = fields.get("took_us")
    return took_us / 1e6 if type(took_us) is int and 0 < took_us < _TOOK_MAX_US else None


_TOOK_MAX_US = 1 << 40


def _read_batch(
    fields: Mapping[str, Any], values: Sequence[Blob], is_trusted: bool
) -> list[WorkerReply]:
    count, entries = len(values), fields.get("batch")
    if type(entries) is int and entries == count:  # isinstance would accept True as an int
        if is_trusted and all(values):
            return [
                WorkerReply(Outcome.ANSWER, 200, value if type(value) is bytes else view_of(value))
                for value in values
            ]
        return [_read_value(value, is_trusted) for value in values]
    if type(entries) is not list or len(entries) != count:
        raise WireError(
            "the field 'batch' must be the number of replies, or an array with an entry for each "
            "reply"
        )
    return [
        _read_value(value, is_trusted) if entry is None else _read_error(entry, value)
        for entry, value in zip(entries, values, strict=True)
    ]


def _read_value(blob: Blob, is_trusted: bool) -> WorkerReply:
    if not blob:
        return _EMPTY
    value = blob if isinstance(blob, bytes) else blob.buffer
    if is_trusted:
        return WorkerReply(Outcome.ANSWER, 200, value)
    if _is_msgpack(split(view_of(blob))[0] if is_marked(blob) else value):
        return WorkerReply(Outcome.ANSWER, 200, value)
    looks_like_json = bytes(value[:1]) in (b"{", b"[", b'"')
    problem = "it looks like JSON" if looks_like_json else "it is not exactly one msgpack value"
    raise WireError(f"{problem}; encode the result with msgpack")


def _read_chunk(fields: Mapping[str, Any], blob: Blob, is_trusted: bool) -> WorkerReply:
    """Read a chunk of a stream, or the end of the stream."""
    if fields["stream"] not in ("piece", "end") or not blob:
        raise WireError(
            "a streamed reply needs a value, and its field 'stream' must be 'piece' or 'end'"
        )
    value = _read_value(blob, is_trusted).value
    return WorkerReply(Outcome.ANSWER, _STREAM_STATUS[fields["stream"]], value)


_STREAM_STATUS = {"piece": CHUNK_STATUS, "end": END_STATUS}


def _read_error(fields: Any, value: Blob) -> WorkerReply:
    if type(fields) is not dict:
        raise WireError("an entry of the field 'batch' is neither nil nor a map")
    status, error = read_field(fields, "status", int, 0), read_field(fields, "error", str, "")
    if status == DONE_WITH_VALUE_STATUS:
        return WorkerReply(Outcome.DONE, 200, _read_value(value, is_trusted=False).value)
    if status in _WITHOUT_VALUE:
        return _WITHOUT_VALUE[status]
    delay_ms = read_field(fields, "retry_after_ms", int, -1)
    if status == RETRY_STATUS and delay_ms >= 0:
        return RetryLater(Outcome.RETRY, RETRY_STATUS, error=error, delay_s=delay_ms / 1000)
    if status == 400:
        return _read_bad_request(error, fields)
    if status == 500:
        return _read_exception(error, value)
    if "status" not in fields and "attempt" in fields:
        raise WireError(f"it begins with the header of the request; {_ONE_FRAME}")
    raise WireError(f"its header has no status that a worker may send; {_ONE_FRAME}")


def _read_bad_request(error: str, fields: Mapping[str, Any]) -> WorkerReply:
    """Decode a reply with status 400. Ignore an ``http_status`` that is no 4xx."""
    named = fields.get("http_status")
    http_status = named if type(named) is int and 400 <= named <= 499 else 400
    if fields.get("entered") is False:
        return NotEntered(Outcome.ANSWER, 400, error=error, http_status=http_status)
    if http_status != 400:
        return BadRequestReply(Outcome.ANSWER, 400, error=error, http_status=http_status)
    return WorkerReply(Outcome.ANSWER, 400, error=error)


def _read_exception(error: str, value: Blob) -> WorkerReply:
    """Decode the reply for a handler's exception. If ``value`` does not hold its class and
    traceback, keep only the error text: workers of other programs may send anything."""
    try:
        fields = decode_map(value, EXCEPTION_BYTES_MAX)
        if problem := read_field(fields, "not_json", str, ""):
            return NotJson(Outcome.ANSWER, 500, error=error, problem=problem)
        error_type = read_field(fields, "error_type", str, "")
        traceback = read_field(fields, "traceback", str, "")
    except WireError:
        return WorkerReply(Outcome.ANSWER, 500, error=error)
    return HandlerRaised(
        Outcome.ANSWER, 500, error=error, error_type=error_type, traceback=traceback
    )


def _is_msgpack(value: bytes | memoryview) -> bool:
    """Return True if the bytes are exactly one msgpack value. The check skips over the value
    without building Python objects."""
    unpacker = msgpack.Unpacker(max_buffer_size=1 + len(value))
    # Wrap the value in an array of one element. It will be nested one level deeper in the client's
    # reply too, and must not exceed msgpack's limit for nesting there.
    unpacker.feed(b"\x91")
    unpacker.feed(value)
    try:
        unpacker.skip()
    except ValueError, msgpack.OutOfData, msgpack.StackError:
        return False
    return bool(unpacker.tell() == 1 + len(value))
