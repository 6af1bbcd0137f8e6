"""Client → balancer: decode a request, and encode one for our own clients.

A request is a ZeroMQ message with these frames: the *envelope* (the return address, which ends with
an empty frame), an optional *header* with the request's options, and the *payload* for the handler.
The header and the payload together are the *body*.
"""

from collections.abc import Mapping, Sequence
from typing import Any

import msgpack

from balancer.protocol.fast_dataclass import record
from balancer.protocol.wire.client_frames import (
    ENVELOPE_FRAME_BYTES_MAX,
    ENVELOPE_FRAMES_MAX,
    envelope_of,
)
from balancer.protocol.wire.encoding import Blob, WireError, decode_map, read_duration_s, read_field
from balancer.protocol.wire.trace_context import parent_in
from balancer.system.text.printable_text import quoted
from balancer.system.text.similar_names import intended_name

ID_LENGTH_MAX = 255
FRAMES_MAX = ENVELOPE_FRAMES_MAX + 1 + 2
"""The most frames of a valid request: the envelope, the empty frame, the header and the payload."""

ClientRequestId = bytes | str | int | None


@record
class Header:
    """The options that a client sends with a request, such as its timeout and its route."""

    timeout_s: float | None = None
    try_timeout_s: float | None = None
    once: bool = False
    route: str | None = None
    key: str | None = None
    priority: int = 1
    id: ClientRequestId = None
    hello: bool = False
    """True for a control message to the balancer itself. By default it only asks for the cluster's
    id and limits, and its payload is ignored. With further header fields, it cancels a request, or
    begins or controls a streamed result."""
    caller_id: str | None = None
    """The caller's own id for the request in logs and traces, such as an HTTP X-Request-Id."""
    begins_stream: object = False
    """If the request asks for a streamed result: the stream's id, which is not checked yet, or True
    if the first frame of the message serves as that id."""
    exclusive: bool = False
    """True if the request must not run on two workers at the same time."""
    parent: dict[str, str] | None = None
    """The caller's trace context: ``traceparent`` and ``tracestate``. None if the header has no
    ``traceparent``, and empty if that is invalid."""
    outer: str | None = None
    """For a nested call, which a handler makes while it is running a request: the id of the request
    that the handler is running."""
    item_of: bytes | None = None
    """Set if the request is an item. The value identifies the ``map``. When the balancer serves
    waiting requests in turns, all items with the same value share one turn. An empty value means
    that the item belongs to no such group."""
    module: str | None = None
    """Where the function that ``route`` names is defined, if the client has the function itself: a
    module, followed by the class for a method."""
    raw: bool = False
    """True if the client reads a result with its Python types (see ``payloads.py``)."""
    only_lengthens: bool = False
    """True if ``try_timeout_s`` counts only where it is longer than the pool's."""
    takes_bundles: bool = False
    """True if the answer to this request for a stream's next chunk may hold several chunks."""
    resent: int = 0
    """How often the client has sent this call before, without getting its answer."""


@record
class Unreadable:
    """The result of decoding a client's message that is not a valid request."""

    error: str
    id: ClientRequestId = None


INTRODUCTION = Unreadable("no body frame")
"""The result for a message that has an envelope but no body. A client with the option
ZMQ_PROBE_ROUTER sends such a message when it connects, and expects no reply (zmq_setsockopt(3))."""


def decode_request(frames: Sequence[Any]) -> tuple[Header, Blob] | Unreadable:
    """Return the header and payload of a client's message, or ``Unreadable`` if the message is no
    valid request. The payload is not decoded."""
    # The usual case: an optional request id of the client, the empty frame and a payload.
    count = len(frames)
    if count == 2 or (count == 3 and 0 < len(frames[0]) <= ENVELOPE_FRAME_BYTES_MAX):
        payload = frames[-1]
        if payload and not frames[-2]:
            return NO_HEADER, payload
    elif count == 4 and frames[2] == _latest.frame and not frames[1]:
        payload = frames[3]
        if payload and 0 < len(frames[0]) <= ENVELOPE_FRAME_BYTES_MAX:
            return _latest.header, payload
    elif count == 1 and frames[0]:  # a DEALER's request without an envelope
        return NO_HEADER, frames[0]
    sizes = list(map(len, frames))
    end = len(envelope_of([*frames]))
    if not end:
        return Unreadable(
            "the message has no empty delimiter frame between its envelope and its body"
        )
    body = frames[end:]
    if end > ENVELOPE_FRAMES_MAX + 1:
        return Unreadable(
            f"too many frames: an envelope may have at most {ENVELOPE_FRAMES_MAX} frames"
        )
    if len(body) > 2:
        if count > FRAMES_MAX or not _is_surely_header(body[-2]):
            return Unreadable(_TOO_MANY_FRAMES)
        body = body[-2:]
    if max(sizes[:end]) > ENVELOPE_FRAME_BYTES_MAX:
        return Unreadable(f"an envelope frame is larger than {ENVELOPE_FRAME_BYTES_MAX} bytes")
    if not body:
        return INTRODUCTION
    header, fields = NO_HEADER, dict[str, Any]()
    if len(body) == 2:
        try:
            fields = decode_map(body[0])
            header = _decode_header(fields)
            _latest.frame, _latest.header = body[0], header
        except WireError as error:
            return Unreadable(f"header: {error}", _readable_id(fields))
    if not sizes[-1]:
        return Unreadable(EMPTY_PAYLOAD, header.id)
    return header, body[-1]


EMPTY_PAYLOAD = "the payload is empty, which is not valid msgpack"
_TOO_MANY_FRAMES = "too many frames: send a payload, or a header and a payload"
_HEADER_KEYS = {
    *("v", "timeout_ms", "try_timeout_ms", "once", "route", "key", "priority", "id", "caller_id"),
    *("exclusive", "traceparent", "tracestate", "outer", "item_of", "module", "raw"),
    *("only_lengthens", "resent"),
    "by_name",  # the protocol allows this key, which has no effect
}
KNOWN_KEYS = {
    *_HEADER_KEYS,
    *("hello", "cancel", "withdraw", "recall", "goodbye"),
    *("stream", "next", "close", "keep", "silent", "delivered", "bundles"),
}
"""The keys of a client's header, with those of control messages."""


def _is_surely_header(frame: Blob) -> bool:
    """Return True if the frame is certainly a header, and not a part of the payload."""
    try:
        return decode_map(frame).keys() <= _HEADER_KEYS
    except WireError:
        return False


NO_HEADER = Header()
"""The header of a request that has none."""


class _LatestHeader:
    """A cache of the last decoded header, because many clients send the same one again and
    again."""

    def __init__(self) -> None:
        self.frame: object = None
        self.header = NO_HEADER


_latest = _LatestHeader()


def _decode_header(fields: Mapping[str, Any]) -> Header:
    if read_field(fields, "v", int, 1) not in (1, 2):
        raise WireError("the protocol version 'v' must be 1 or 2")
    if not fields.keys() <= KNOWN_KEYS:
        _refuse_unknown_keys(fields)
    priority = read_field(fields, "priority", int, 1)
    if priority not in (0, 1, 2):
        raise WireError("priority must be 0, 1 or 2")
    return Header(
        timeout_s=read_duration_s(fields, "timeout_ms"),
        try_timeout_s=read_duration_s(fields, "try_timeout_ms"),
        once=read_field(fields, "once", bool, False),
        route=read_field(fields, "route", str, None) or None,
        key=read_field(fields, "key", str, None),
        priority=priority,
        id=_id(fields),
        hello=read_field(fields, "hello", bool, False),
        caller_id=read_field(fields, "caller_id", str, None),
        begins_stream=fields.get("stream") or False,
        exclusive=read_field(fields, "exclusive", bool, False),
        parent=parent_in(fields) if "traceparent" in fields else None,
        outer=_outer(fields),
        item_of=_item_of(fields),
        module=read_field(fields, "module", str, None),
        raw=fields.get("raw") is True,
        takes_bundles=fields.get("bundles") is True,
        only_lengthens=read_field(fields, "only_lengthens", bool, False),
        resent=read_field(fields, "resent", int, 0),
    )


def _refuse_unknown_keys(fields: Mapping[str, Any]) -> None:
    """Raise WireError for the first unknown key. A key whose value is nil counts as absent."""
    for key, value in fields.items():
        if key not in KNOWN_KEYS and value is not None:
            # The search for a similar name takes time in proportion to the key's length.
            meant = intended_name(str(key)[:ID_LENGTH_MAX].lower(), sorted(KNOWN_KEYS))
            keys = ", ".join(sorted(_HEADER_KEYS))
            fix = f"did you mean {meant!r}?" if meant else f"the keys are: {keys}"
            raise WireError(f"there is no key {quoted(key)}; {fix}")


def _id(fields: Mapping[str, Any], name: str = "id") -> ClientRequestId:
    value: ClientRequestId = fields.get(name)
    is_short = isinstance(value, bytes | str) and len(value) <= ID_LENGTH_MAX
    if not (value is None or is_short or type(value) is int):
        kinds = f"an integer, or bytes or str with a length of at most {ID_LENGTH_MAX}"
        raise WireError(f"{name!r} must be {kinds}")
    return value


def _item_of(fields: Mapping[str, Any]) -> bytes | None:
    value = _id(fields, "item_of")
    return value if value is None or isinstance(value, bytes) else str(value).encode()


def _outer(fields: Mapping[str, Any]) -> str | None:
    value = fields.get("outer")
    return value if isinstance(value, str) else None


def _readable_id(fields: Mapping[str, Any]) -> ClientRequestId:
    try:
        return _id(fields)
    except WireError:
        return None


def encode_request(payload: Any, **header: Any) -> list[bytes]:
    """Encode a client's request as a header frame, without None fields, and a payload frame."""
    return [encode_header(**header), encode_payload(payload)]


def encode_payload(payload: Any) -> bytes:
    """Pack a payload. Raise TypeError, ValueError or OverflowError if msgpack cannot represent
    it."""
    return bytes(msgpack.packb(payload))


def encode_header(**header: Any) -> bytes:
    """Encode a request's header alone, so that a resend can reuse the encoded payload."""
    fields = {name: value for name, value in header.items() if value is not None}
    # A string such as the session key (``key``) may contain a lone surrogate, as when an emoji was
    # cut in half. UTF-8 cannot encode that, so send a backslash escape instead. The key only serves
    # to choose a worker, and the escaped key does that just as well.
    return bytes(msgpack.packb(fields, unicode_errors="backslashreplace"))
