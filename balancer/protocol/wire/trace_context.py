"""The fields that carry tracing data in messages: the W3C Trace Context, and lost attempts.

A worker that has died cannot record the span of its lost attempt, so the balancer passes the
attempt to another worker, which does.

The header of a client's request has ``traceparent`` and ``tracestate``. The header of a request to
a worker has both in the map ``trace``, along with ``lost`` and ``lost_states`` for lost attempts.
Invalid values are ignored, as the W3C standard asks.
"""

import re
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

import msgpack

Trace = Mapping[str, Any]
TRACESTATE_CHARACTERS_MAX = 512
"""The longest ``tracestate`` that is passed on. The standard asks for at least this length."""
LOST_BYTES_MAX = 2048
"""The most bytes that lost attempts may take in the header of one request."""
_TRACEPARENT = r"[0-9a-f]{2}-[0-9a-f]{32}-[0-9a-f]{16}-[0-9a-f]{2}(?=$|-)"


class LostAttempt(NamedTuple):
    """An attempt that ended without a reply. Its times are in nanoseconds since 1970."""

    traceparent: str
    request: str
    route: str
    attempt: int
    worker: str
    why: str
    began_ns: int
    ended_ns: int
    tracestate: str = ""


_LOST_TYPES = [str, str, str, int, str, str, int, int]


def parent_in(fields: Trace | None) -> dict[str, str]:
    """Return the trace context in these fields: ``traceparent``, and ``tracestate`` if that is
    valid too. Return an empty dict if there is no valid ``traceparent``."""
    parent = fields.get("traceparent") if fields else None
    found = re.match(_TRACEPARENT, parent) if type(parent) is str else None
    if fields is None or found is None:
        return {}
    state = fields.get("tracestate")
    if type(state) is str and 0 < len(state) <= TRACESTATE_CHARACTERS_MAX and state.isascii():
        return {"traceparent": found[0], "tracestate": state}
    return {"traceparent": found[0]}


def size_bytes_of(lost: LostAttempt) -> int:
    return len(msgpack.packb(lost))


def fields_for(lost: Sequence[LostAttempt]) -> dict[str, Any]:
    """Return the fields of ``trace`` that carry these lost attempts to a worker. The list
    ``lost_states`` has the ``tracestate`` of each attempt, and is left out if none has one."""
    fields: dict[str, Any] = {"lost": [one[: len(_LOST_TYPES)] for one in lost]}
    if any(one.tracestate for one in lost):
        fields["lost_states"] = [one.tracestate for one in lost]
    return fields


def lost_attempts_in(trace: Trace | None) -> list[LostAttempt]:
    """Return the lost attempts in the ``trace`` of a request. Invalid entries are skipped."""
    entries = trace.get("lost") if trace else None
    if trace is None or type(entries) is not list:
        return []
    states = trace.get("lost_states")
    if type(states) is not list or len(states) != len(entries):
        states = [""] * len(entries)
    return [
        LostAttempt._make([*entry, state])
        for entry, state in zip(entries, states, strict=True)
        if type(entry) is list and [type(field) for field in entry] == _LOST_TYPES
    ]
