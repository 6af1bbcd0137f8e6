"""What a worker with a key reads in a task before it runs it, and its reply to a removed key."""

import math
from collections.abc import Sequence
from typing import Any

from balancer.wire.encoding import Blob, WireError
from balancer.wire.size_limits import batch_header_bytes_max
from balancer.wire.typed_payload import decode_task_header
from balancer.wire.worker_messages import CLOSE, NEXT, encode_error

KEY_REMOVED_REPLY = encode_error(401, "the key was removed from the key file")
"""The task has not begun. The balancer connects again with another secret."""
CLEANUP_TIMEOUT_S = 30.0
"""For a ping and the end of a stream. They bring no time limit, but may close a generator."""


def time_limit_s(frames: Sequence[Blob]) -> float:
    """Return how long the sender waits for its reply; infinite if the message does not tell."""
    fields = _header(frames)
    try:
        if "batch" in fields:
            return float(max([entry[2] for entry in fields["batch"]]) / 1000)
        return float(fields["remaining_ms"] / 1000)
    except (LookupError, TypeError, ValueError):
        is_cleanup = fields.get("op") == "ping" or fields.get("stream") == CLOSE
        return CLEANUP_TIMEOUT_S if is_cleanup else math.inf


def continues_stream(frames: Sequence[Blob]) -> bool:
    """Return True if the message asks for the next piece of a stream, or ends the stream."""
    return len(frames) == 2 and _header(frames).get("stream") in (NEXT, CLOSE)


def _header(frames: Sequence[Blob]) -> dict[str, Any]:
    if len(frames) == 1:
        return {}
    try:
        return decode_task_header(frames[0], batch_header_bytes_max(len(frames) - 1))
    except WireError:
        return {}
