"""Decode the request in a message from the balancer (a ``Task``), and check that it has not
expired."""

import time
from collections.abc import Container
from typing import Any

from balancer.values.argument_list import ArgumentList, is_marked
from balancer.values.payloads import unpack_value
from balancer.wire import encoding, worker_messages
from balancer.wire.binary_task import Task


class TaskRefused(Exception):
    """Raised if the handler must not be called for a request. ``reply`` is sent instead of a
    result."""

    def __init__(self, reply: list[bytes]) -> None:
        super().__init__()
        self.reply = reply


def request_of(task: Task, argument_counts: Container[int] = ()) -> tuple[Any, float]:
    """Return the request for the handler, and the time at which its call begins. Raise TaskRefused
    if it is unreadable or has expired. The several arguments of a call are an ``ArgumentList`` if
    their number is in ``argument_counts``."""
    try:
        request = encoding.unpack(task.payload, strict_map_key=False)
    except Exception:
        # The payload is not plain msgpack, or a signal handler of user code has raised meanwhile.
        # Decode it again in the general way, which reads typed values such as dates, and reports an
        # invalid payload as WireError.
        try:
            request = unpack_value(task.payload)
        except encoding.WireError as error:
            reply = worker_messages.encode_error(400, str(error))
            raise TaskRefused(worker_messages.mark_as_not_entered(reply)) from None
        if type(request) is list and len(request) in argument_counts and is_marked(task.payload):
            request = ArgumentList(request)
    # Check the time after decoding, because a large request may expire while it is decoded.
    now = time.monotonic()
    expires_at = task.expires_at
    if expires_at is not None and now >= expires_at:
        raise TaskRefused(worker_messages.EXPIRED_REPLY)
    return request, now
