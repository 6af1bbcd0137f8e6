"""The error replies that the client itself creates, for example when no balancer answers."""

import os
from collections.abc import Mapping, Sequence
from typing import TYPE_CHECKING, Any

from balancer.wire.reply import Reply

if TYPE_CHECKING:
    from balancer.client.calls import Call

USED_AFTER_CLOSE = (
    "the client is closed: read the results of map() and stream() before that, for example inside "
    "the `with` block"
)
CLOSED = "The client was closed."
UNSENT = Reply(503, error=f"Error 503: Service Unavailable. {CLOSED}", reason="connection_lost")
"""The reply to a call that was not sent before its client was closed."""
_REFUSALS = {
    "wrong_key": "has refused the key, which is wrong or old: copy its key file to the client",
    "missing_key": "needs a key: give the client its key file, with key= or --key",
    "unexpected_key": "has no key: start it with --key, or give the client no key",
}


def cancelled_reply(call: "Call[Any]") -> Reply:
    """Return the reply to a call that its own client has cancelled. Callers do not see it."""
    text = "Error 499: Cancelled. The client has cancelled the call."
    return Reply(499, error=text, reason="cancelled", may_have_run=call.may_have_run)


def timed_out_reply(call: "Call[Any]") -> Reply:
    """Return the reply to a call that timed out while a balancer was connected."""
    text = f"Error 504: Deadline exceeded. No answer within {call.timeout_s:g} s."
    return Reply(504, error=text, reason="deadline", may_have_run=call.may_have_run)


def describe_refusals(refusals: Mapping[str, str]) -> str:
    """Return a sentence for each address and the reason of its refusal."""
    return " ".join(f"The cluster at {at} {_REFUSALS[reason]}." for at, reason in refusals.items())


def refused_reply(call: "Call[Any]", refusals: Mapping[str, str]) -> Reply:
    """Return the reply to a call after all addresses have refused the handshake."""
    text = describe_refusals(refusals)
    if call.may_have_run:
        return lost_reply(call, f"The connection was lost. {text}")
    return Reply(
        401, error=f"Error 401: Unauthorized. {text}", reason=next(iter(refusals.values()))
    )


def unreachable_reply(
    call: "Call[Any]", addresses: Sequence[str], refusals: Mapping[str, str]
) -> Reply:
    """Return the reply to a call that timed out while no balancer was connected."""
    no_answer = f"No balancer answers at {' or '.join(addresses)}."
    if any(map(_is_forbidden, addresses)):
        no_answer = f"{no_answer[:-1]} (permission denied: see its option ipc_access)."
    elif not refusals:
        no_answer += " Start the cluster, or correct the address."
    if refusals:
        no_answer += f" {describe_refusals(refusals)}"
    if call.may_have_run:
        return lost_reply(call, f"The connection was lost. {no_answer}")
    return Reply(503, error=f"Error 503: Service Unavailable. {no_answer}", reason="unreachable")


def _is_forbidden(address: str) -> bool:
    """Return True for a Unix socket to which this user must not connect."""
    path = address.removeprefix("ipc://")
    return path != address and os.path.exists(path) and not os.access(path, os.W_OK)


def too_large_reply(call: "Call[Any]", max_body: int) -> Reply:
    """Return the reply to a call with a payload above the balancer's ``max_body``."""
    size_bytes = len(call.request.payload)
    text = f"The payload of {size_bytes} bytes is above the limit max_body of {max_body} bytes."
    return Reply(
        413,
        error=f"Error 413: Too Large. {text} Send less, or start the cluster with a higher "
        "max_body.",
        reason="too_large",
        may_have_run=call.may_have_run,
    )


def lost_reply(call: "Call[Any]", text: str) -> Reply:
    """Return the reply to a call that lost its connection."""
    return Reply(
        503,
        error=f"Error 503: Service Unavailable. {text}",
        reason="connection_lost",
        may_have_run=call.may_have_run,
    )
