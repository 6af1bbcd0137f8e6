"""Decode a worker's pong."""

import json
from collections.abc import Mapping, Sequence
from typing import Any

from balancer.protocol.vocabulary import (
    Batching,
    WorkerId,
)
from balancer.protocol.wire.encoding import Blob, map_or_empty
from balancer.protocol.wire.payloads import forms_in
from balancer.protocol.wire.size_limits import (
    DESCRIPTIONS_BYTES_MAX,
    PONG_BYTES_MAX,
)
from balancer.protocol.wire.worker_messages import (
    BACKGROUND_WORK_CHARACTERS_MAX,
)
from balancer.router.core.events import IdleAnswered, WorkerReady
from balancer.system.text.printable_text import printable_line

UNKNOWN_WORK = "unknown, because the worker does not report it"


def decode_pong(worker: WorkerId, frames: Sequence[Blob]) -> WorkerReady:
    """Decode a worker's reply to a ping into a WorkerReady event. Ignore invalid fields."""
    fields = _pong_fields(frames)
    kind = fields.get("batch")
    batching = _PONGS.get(kind, Batching.NONE) if isinstance(kind, str) else Batching.NONE
    timeouts_s = _map_in(fields, "try_timeouts")
    valid_s = {name: s for name, s in timeouts_s.items() if isinstance(s, float) and s > 0}
    retries = {name: n for name, n in _map_in(fields, "retries").items() if type(n) is int}
    handler = printable_line(name) if isinstance(name := fields.get("handler"), str) else ""
    routes, modules = _words_in(fields, "routes"), _words_in(fields, "modules")
    return WorkerReady(
        worker, batching, valid_s or None, 1, retries or None, handler, routes, modules
    )


def forms_in_pong(pong: Sequence[Blob]) -> frozenset[str]:
    return forms_in(_pong_fields(pong))


def max_body_in(pong: Sequence[Blob]) -> int | None:
    """Return the ``max_body`` that a worker names in its reply to a ping, or None."""
    size_bytes = _pong_fields(pong).get("max_body")
    return size_bytes if type(size_bytes) is int and size_bytes > 0 else None


def offers_descriptions(pong: Sequence[Blob]) -> bool:
    """Return True if a worker says in its reply to a ping that it can send its handler's
    descriptions (docstrings and JSON schemas). The balancer then asks for them with
    DESCRIBING_PING."""
    return _pong_fields(pong).get("describes") is True


def descriptions_in(pong: Sequence[Blob]) -> str:
    """Return the handler's descriptions from a worker's reply to DESCRIBING_PING. Return "" if they
    are missing or larger than DESCRIPTIONS_BYTES_MAX."""
    text = _pong_fields(pong).get("descriptions")
    return text if type(text) is str and len(json.dumps(text)) <= DESCRIPTIONS_BYTES_MAX else ""


def _words_in(fields: Mapping[str, Any], key: str) -> tuple[str, ...]:
    text = fields.get(key)
    return tuple(map(printable_line, text.split())) if isinstance(text, str) else ()


def _map_in(fields: Mapping[str, Any], key: str) -> dict[Any, Any]:
    value = fields.get(key)
    return value if isinstance(value, dict) else {}


_PONGS = {kind.value: kind for kind in (Batching.EACH, Batching.WHOLE)}


def decode_idle_answer(worker: WorkerId, frames: Sequence[Blob]) -> IdleAnswered:
    """Decode a worker's reply to IDLE_QUESTION, which asks whether it has background work. If the
    reply does not say, assume that it has."""
    text = _pong_fields(frames).get("background_work")
    if not isinstance(text, str):
        return IdleAnswered(worker, UNKNOWN_WORK)
    return IdleAnswered(worker, printable_line(text)[:BACKGROUND_WORK_CHARACTERS_MAX])


def _pong_fields(frames: Sequence[Blob]) -> Mapping[str, Any]:
    return map_or_empty(frames[0], PONG_BYTES_MAX) if len(frames) == 1 else {}
