"""W3C Trace Context on the wire, and the attempts that a worker records for a lost one.

A client's header has ``traceparent`` and ``tracestate``. A worker's header has both in the map
``trace``, beside ``lost`` and ``lost_states``. As the standard asks, what is invalid is ignored.
"""

import re
from collections.abc import Mapping, Sequence
from typing import Any, NamedTuple

import msgpack

Trace = Mapping[str, Any]
TRACESTATE_CHARACTERS_MAX = 512
"""The length that the standard asks to pass on."""
LOST_BYTES_MAX = 2048
"""The room for lost attempts in one header."""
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
    """Return the valid ones of ``traceparent`` and ``tracestate``."""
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
    """Return the fields of ``trace`` that carry these attempts. Each ``tracestate`` stands apart,
    because older workers ignore a longer entry."""
    fields: dict[str, Any] = {"lost": [one[: len(_LOST_TYPES)] for one in lost]}
    if any(one.tracestate for one in lost):
        fields["lost_states"] = [one.tracestate for one in lost]
    return fields


def lost_attempts_in(trace: Trace | None) -> list[LostAttempt]:
    """Return the valid entries of ``lost``."""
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
