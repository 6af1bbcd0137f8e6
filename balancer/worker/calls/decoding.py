"""Decode a task's request, and check that its handler may still be called."""

import time
from typing import Any

from balancer.values.payloads import unpack_value
from balancer.wire import encoding, worker_messages
from balancer.wire.binary_task import Task


class TaskRefused(Exception):
    """Raised if a task gets ``reply`` without a call of the handler."""

    def __init__(self, reply: list[bytes]) -> None:
        super().__init__()
        self.reply = reply


def request_of(task: Task) -> tuple[Any, float]:
    """Return the request for the handler, and the time at which its call begins. Raise TaskRefused
    if it is unreadable or has expired."""
    try:
        request = encoding.unpack(task.payload, strict_map_key=False)
    except Exception:  # rare; the line above saves plain values two calls
        try:
            request = unpack_value(task.payload)
        except encoding.WireError as error:
            raise TaskRefused(worker_messages.encode_error(400, str(error))) from None
    # This comes second, because a large request takes time to decode.
    now = time.monotonic()
    expires_at = task.expires_at
    if expires_at is not None and now >= expires_at:
        raise TaskRefused(worker_messages.EXPIRED_REPLY)
    return request, now
