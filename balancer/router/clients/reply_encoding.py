"""Balancer → client: encode the reply to a request."""

import math
from collections.abc import Mapping, Sequence
from functools import lru_cache
from typing import Any

import msgpack

from balancer.protocol.default_limits import Limits
from balancer.protocol.vocabulary import (
    STATUS,
    BadRequestReply,
    FailedAttempt,
    Reason,
    Sticky,
    WorkerReply,
)
from balancer.protocol.wire.client_request import ClientRequestId
from balancer.protocol.wire.payloads import MARK, OFFER
from balancer.protocol.wire.worker_reply import HandlerRaised, NotJson
from balancer.router.core.actions import Refuse
from balancer.router.core.requests.error_texts import ERRORS, UNREAD_ERROR

UNREAD_STATUS = 507


def encode_answer(
    reply: WorkerReply,
    worker: str,
    attempts: int,
    tried: Sequence[FailedAttempt],
    id: ClientRequestId,
    sticky: Sticky | None = None,
    request_name: str = "",
) -> bytes:
    """Encode the reply to a client from a worker's reply. The worker's result is copied into it
    without being decoded. ``request_name``, the request's id in the log, is left out if the status
    is 200."""
    value = reply.value
    if reply.status == 200 and not tried and id is None and value[0] != MARK:
        head, tail = _around_body(worker, attempts, sticky)
        return b"".join((head, value, tail))
    if reply.status < 300:  # 200, or a chunk or the end of a stream
        fields: dict[str, Any] = {"status": reply.status}
    else:
        reason = "handler_error" if reply.status == 500 else Reason.MALFORMED.value
        fields = {"status": reply.status, "error": reply.error, "reason": reason}
        # A 500 means that the handler has run, and has raised an exception.
        fields["may_have_run"] = reply.status == 500
        if reply.status == 413:
            fields |= {"reason": Reason.TOO_LARGE.value, "may_have_run": attempts > 1}
        elif isinstance(reply, HandlerRaised):
            fields |= {"error_type": reply.error_type, "traceback": reply.traceback}
        elif isinstance(reply, NotJson):
            fields |= {"error": f"{reply.error}: {reply.problem}", "reason": "not_json"}
        elif isinstance(reply, BadRequestReply) and reply.http_status != 400:
            fields["http_status"] = reply.http_status
    fields |= {"worker": worker, "attempts": attempts} | _tried(tried) | _sticky(sticky)
    if id is not None:
        fields["id"] = id
    if request_name and reply.status != 200:
        fields["request"] = request_name
    if reply.status >= 300:
        return bytes(msgpack.packb(fields))
    if value[0] == MARK:  # a marked payload tells its own length, so the map can follow it
        return b"".join((value, msgpack.packb(fields)))
    head, tail = _split(fields)
    return b"".join((head, value, tail))


@lru_cache(maxsize=8192)
def _around_body(worker: str, attempts: int, sticky: Sticky | None) -> tuple[bytes, bytes]:
    """Return the cached bytes that surround the result in a successful reply to a client."""
    return _split({"status": 200, "worker": worker, "attempts": attempts} | _sticky(sticky))


def _split(fields: Mapping[str, Any]) -> tuple[bytes, bytes]:
    """Pack the fields as a msgpack map with an additional first key, ``body``. Return the bytes
    that come before the value of ``body``, and those that come after it."""
    packed = msgpack.packb(fields)
    # The first byte of a msgpack map with up to 15 entries contains their number. Add one for
    # "body".
    return bytes((packed[0] + 1,)) + _BODY_KEY, packed[1:]


_BODY_KEY = msgpack.packb("body")


def encode_refusal(refuse: Refuse, id: ClientRequestId, request_name: str = "") -> bytes:
    error = ERRORS[refuse.reason]
    fields: dict[str, Any] = {
        "status": STATUS[refuse.reason],
        "error": f"{error} ({refuse.detail})" if refuse.detail else error,
        "reason": refuse.reason.value,
        "attempts": refuse.attempts,
        **_tried(refuse.tried),
        "may_have_run": refuse.may_have_run,
    }
    if request_name:
        fields["request"] = request_name
    if refuse.retry_after_s is not None:
        fields["retry_after_ms"] = math.ceil(refuse.retry_after_s * 1000)
    if id is not None:
        fields["id"] = id
    return bytes(msgpack.packb(fields))


def encode_unread(
    worker: str, attempts: int, id: ClientRequestId, *, may_have_run: bool = True
) -> bytes:
    """Encode the 507 error that a client gets in place of a reply if it has left too many earlier
    replies unread. It is small, so it can always be kept for the client."""
    fields: dict[str, Any] = {
        "status": UNREAD_STATUS,
        "error": UNREAD_ERROR,
        "reason": "unread",
        "may_have_run": may_have_run,
        "attempts": attempts,
    }
    if worker:
        fields["worker"] = worker
    if id is not None:
        fields["id"] = id
    return bytes(msgpack.packb(fields))


def encode_welcome(
    cluster_run_id: str, id: ClientRequestId, limits: Limits, is_ready: bool, **more: Any
) -> bytes:
    """Encode what the balancer tells a client that connects: the id of this run of the cluster, the
    size limit for requests, the total time for calls without a timeout, whether the cluster is
    ready, and the longest time for any call. The field ``items`` tells the client that it may use
    the header field ``item_of``, which makes a request's timeout start only when a worker begins
    the request. ``more`` are further fields."""
    body: dict[str, Any] = {"life": cluster_run_id, "items": True, **OFFER, **more}
    if not is_ready:
        body["ready"] = False
    body["max_body"] = limits.max_body_bytes
    body["deadline_ms"] = int(min(limits.deadline_s, _DEADLINE_MAX_S) * 1000)
    body["deadline_max_ms"] = int(min(limits.deadline_max_s, _DEADLINE_MAX_S) * 1000)
    fields: dict[str, Any] = {"status": 200, "body": body}
    if id is not None:
        fields["id"] = id
    return bytes(msgpack.packb(fields))


_DEADLINE_MAX_S = 1e9
"""The longest deadline that a client is told. In milliseconds, a much longer one would not fit into
a msgpack integer."""


def _sticky(sticky: Sticky | None) -> dict[str, str]:
    return {} if sticky is None else {"sticky": sticky.value}


def _tried(tried: Sequence[FailedAttempt]) -> dict[str, Any]:
    if not tried:
        return {}
    return {
        "tried": [
            {"worker": t.worker, "why": t.why.value, "ms": round(t.took_s * 1000, 1)} for t in tried
        ]
    }
