"""Decode the balancer's replies on the client's side, and define the records that hold them.

A reply is a msgpack map. If the result is a marked payload (``payloads.py``), that comes first, and
the map has no ``body``.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from typing import Any

from balancer.protocol.wire import bundles
from balancer.protocol.wire.client_request import ClientRequestId
from balancer.protocol.wire.encoding import (
    WireError,
    decode_map,
    decode_map_except,
    decode_payload,
    decode_result,
)
from balancer.protocol.wire.payloads import CHUNK, MARK, flags_of, length_of


@dataclass(frozen=True, slots=True)
class Try:
    """One failed attempt to run a request: the worker's name, the cause of the failure, and the
    duration in milliseconds."""

    worker: str
    why: str
    ms: float


@dataclass(frozen=True, slots=True)
class Reply:
    """The balancer's complete reply to one request. ``body`` is set only if the status is 200."""

    status: int
    body: Any = None
    error: str = ""
    reason: str = ""
    worker: str = ""
    attempts: int = 0
    tried: tuple[Try, ...] = ()
    may_have_run: bool = False
    retry_after_ms: int | None = None
    id: ClientRequestId = None
    sticky: str = ""
    """For a call with a session key (``key=``): ``hit`` if the worker that the key belongs to has
    answered, and otherwise ``moved``."""
    request: str = field(default="", compare=False, repr=False)
    """In an error reply from the cluster: the cluster's own id of the request, for searching the
    log and for the command ``failover-cluster trace``."""
    error_type: str = field(default="", compare=False, repr=False)
    """If the handler raised an exception: the name of its class, as in ``HandlerError``."""
    traceback: str = field(default="", compare=False, repr=False)
    """If the handler raised an exception: its traceback, as in ``HandlerError``."""
    http_status: int | None = field(default=None, compare=False, repr=False)
    """The status code that HTTP clients get in place of 400, if the handler has raised
    ``BadRequest`` with a ``status``."""


class _UsualReply:
    """A faster way to create a ``Reply`` that has only the usual four fields.

    A frozen dataclass sets each field slowly, through ``object.__setattr__``. This class has the
    same slots, sets them directly, and then turns itself into a ``Reply``. That saves about 2 µs
    for each reply.
    """

    __slots__ = Reply.__slots__

    def __init__(self, status: int, body: Any, worker: str, attempts: int) -> None:
        self.status, self.body, self.worker, self.attempts = status, body, worker, attempts
        self.error = self.reason = self.sticky = self.request = ""
        self.error_type = self.traceback = ""
        self.retry_after_ms = self.id = self.http_status = None
        self.tried, self.may_have_run = (), False
        self.__class__ = Reply  # type: ignore[assignment]


_FIELDS = Reply.__dataclass_fields__.keys()
_USUAL_FIELDS = {"status", "body", "worker", "attempts"}
_TEXTS = ("error", "reason", "error_type", "traceback")


def decode_reply(frame: bytes, read_marked: Callable[[memoryview], Any] = decode_result) -> Reply:
    """Decode a reply of the balancer.

    Raise WireError if the reply is invalid, which happens only with a broken peer. If only the
    worker's result in it is invalid, return a 502 reply that names the worker. ``read_marked``
    decodes a result with Python types, which by default counts as invalid.
    """
    if frame[:1] == _MARK:
        end = length_of(view := memoryview(frame))
        fields = decode_map(frame[end:], len(frame))
        is_bundle = fields.get("status") == 206 and flags_of(view) == CHUNK
        fields = _with_body(fields, view[:end], bundles.decode if is_bundle else read_marked)
    else:
        try:
            fields = decode_payload(frame)
        except WireError:
            fields = decode_map_except("body", frame)
            fields = _with_body(fields, fields.pop("body", None), decode_result)
    try:
        if fields.keys() == _USUAL_FIELDS and type(fields["status"]) is int:
            return _UsualReply(  # type: ignore[return-value]
                fields["status"], fields["body"], fields["worker"], fields["attempts"]
            )
        tried = tuple(Try(t["worker"], t["why"], t["ms"]) for t in fields.pop("tried", ()))
        known = fields
        if not fields.keys() <= _FIELDS:  # the protocol lets a client ignore unknown keys
            known = {name: fields[name] for name in _FIELDS if name in fields}
        if type(known["status"]) is not int:
            raise WireError("not a reply of a balancer")
        if not known.keys().isdisjoint(_TEXTS) and any(
            type(known.get(name, "")) is not str for name in _TEXTS
        ):
            raise WireError("not a reply of a balancer")
        return Reply(**known, tried=tried)
    except (AttributeError, KeyError, TypeError) as error:
        raise WireError("not a reply of a balancer") from error


def _with_body(
    fields: dict[str, Any], body: memoryview | None, read: Callable[[memoryview], Any]
) -> dict[str, Any]:
    if body is None:
        raise WireError("not a reply of a balancer")
    try:
        fields["body"] = read(body)
    except WireError as error:
        if fields.get("status") not in (200, 206) or type(fields.get("worker", "")) is not str:
            raise
        fields |= garbled_fields(fields.get("worker"), error)
    return fields


def garbled_fields(worker: str | None, error: WireError) -> dict[str, Any]:
    """Return the fields of the error that replaces a worker's unreadable result."""
    text = f"{_GARBLED} The answer of {worker} cannot be read: {error}"
    return {"status": 502, "error": text, "reason": "garbled", "may_have_run": True}


_MARK = bytes((MARK,))
_GARBLED = "Error 502: Bad Gateway."


@dataclass(frozen=True, slots=True)
class Welcome:
    """What the balancer tells a client that connects: the cluster's id and its limits."""

    cluster_run_id: str = ""
    """The id of this run of the cluster. Empty if the balancer has sent none."""
    max_body: int | None = None
    """The size limit for requests in bytes. None if the balancer has sent none."""
    deadline_s: float = 0.0
    """The total time for a request that sets no timeout. 0 if the balancer has sent none."""
    is_ready: bool = True
    deadline_max_s: float = 0.0
    """The longest time for any request. 0 if the balancer has sent none."""


def read_welcome(frame: bytes) -> Welcome:
    """Decode the id and limits that the balancer sends a new client. Ignore invalid fields."""
    try:
        body = decode_reply(frame).body
    except WireError:
        return Welcome()
    if not isinstance(body, dict):
        return Welcome()
    cluster_run_id, max_body = body.get("life"), body.get("max_body")
    deadline_ms, deadline_max_ms = body.get("deadline_ms"), body.get("deadline_max_ms")
    return Welcome(
        cluster_run_id if isinstance(cluster_run_id, str) else "",
        max_body if type(max_body) is int and max_body > 0 else None,
        deadline_ms / 1000 if type(deadline_ms) is int else 0.0,
        body.get("ready") is not False,
        deadline_max_ms / 1000 if type(deadline_max_ms) is int else 0.0,
    )
