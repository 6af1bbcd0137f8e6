"""The main loop of a worker: receive a message, answer it, repeat.

Almost every message is a single request from the balancer's Unix stream. ``answer_single`` handles
it in one function; ``answer`` in ``handler_calls.py`` does that, and all else, in a dozen.
After other processes have used the caches, each function costs some microseconds: together 40 of
the 130 that a worker took beside its handler.
"""

import os
import time
from collections.abc import Callable
from contextlib import AbstractContextManager
from functools import partial
from typing import TYPE_CHECKING, NamedTuple, cast

from balancer.values.registry import NOT_PLAIN, new_packer
from balancer.wire.binary_task import (
    BEGINS_STREAM,
    FIXED,
    FIXED_BYTES,
    HAS_ROUTE,
    HEADER_AT,
    SHORTEST_BYTES,
    WANTS_TIME,
    route_in,
    task_of,
    unpack_head,
)
from balancer.wire.encoding import LARGE_BYTES, unpack
from balancer.wire.unix_stream_frames import frame_of, pack_one
from balancer.worker import fork_guard
from balancer.worker.handler import Current, Handler, current_request
from balancer.worker.handler_calls import answer, last_reply, pong
from balancer.worker.recycling import RecycleLimits, requests_in
from balancer.worker.replies import (
    TEXTS,
    current_for,
    encode_reply,
    reply_to_error,
    reply_to_too_large,
    reply_to_unpackable,
)
from balancer.worker.sockets.inbox import Inbox, Poll
from balancer.worker.stop_signal import StopSignal
from balancer.worker.streams import GENERATORS, first_reply

if TYPE_CHECKING:  # most workers have no key
    from balancer.worker.sockets.keyed_inbox import KeyedInbox


class Listener(NamedTuple):
    """The open sockets of a worker, and the limits of its service."""

    inbox: "Inbox | KeyedInbox"
    stop: StopSignal
    max_body_bytes: int
    limits: RecycleLimits | None


Listen = Callable[[Poll | None], AbstractContextManager[Listener]]
"""Opens the sockets and reports that the worker is ready. Takes a substitute for select.poll()."""


def serve(listener: Listener, handler: Handler) -> None:
    """Answer messages until the stop signal, or until the handler has called ``replace_worker``.
    A request that has begun is still answered."""
    inbox, _, max_body_bytes, limits = listener
    ping_reply, receive = pong(handler), inbox.receive
    while (message := receive()) is not None:
        requests = 1
        reply: bytes | list[bytes] | None = None
        if isinstance(message, bytes):
            reply = answer_single(message, handler, max_body_bytes)
        if reply is None:
            frames = cast(Inbox, inbox).assemble(message) if isinstance(message, bytes) else message
            if frames is None:
                continue
            requests = requests_in(frames, has_stream=handler.stream is not None)
            reply = answer(frames, handler, max_body_bytes)
        if not fork_guard.is_original[0]:
            os._exit(0)  # the handler returned in a child that it forked
        if current_request.spoilt_because is not None:
            parts = [frame_of(reply) or b""] if isinstance(reply, bytes) else reply
            last = last_reply(parts, is_for_balancer=isinstance(message, bytes) or len(message) > 1)
            if last is not None:
                inbox.send(last)
                return
        inbox.send(reply)
        if limits is not None and reply != ping_reply:
            limits.record_requests(requests)


def answer_single(
    message: bytes, handler: Handler, max_body_bytes: int
) -> bytes | list[bytes] | None:
    """Run the handler on one ordinary request from the local balancer, on a fast path.

    Return the reply as bytes ready for the stream, or as frames if it is large. Return None if the
    message is anything else or has expired. Nothing has then been done; pass it on to ``answer``.
    """
    if len(message) < SHORTEST_BYTES or handler.is_batch_handler:
        return None
    count, header_bytes, payload_bytes, kind, flags, _, _, expires_at = unpack_head(message)
    payload_at = HEADER_AT + header_bytes
    is_one = count == 2 and payload_at + payload_bytes == len(message)
    if not is_one or kind != FIXED or flags & WANTS_TIME or header_bytes < FIXED_BYTES:
        return None
    try:
        request = unpack(message[payload_at:], strict_map_key=False)
    except Exception:
        return None
    now = time.monotonic()
    if now >= expires_at:
        return None
    chosen = handler.for_route(route_in(message, payload_at)) if flags & HAS_ROUTE else handler
    call = chosen.call
    if flags & BEGINS_STREAM:
        if chosen.begin_stream is None or handler.stream is not None:
            return None
        call = chosen.begin_stream
    current_request.make_current = partial(_current_for_message, message, now)
    try:
        result = call(request)
    except BaseException as error:
        current_request.make_current = None
        return reply_to_error(task_of(message), error)
    current_request.make_current = None
    if flags & BEGINS_STREAM and isinstance(result, GENERATORS):
        return first_reply(result, task_of(message), handler, max_body_bytes)
    if result is None or (isinstance(result, TEXTS) and not 0 < len(result) < LARGE_BYTES):
        return encode_reply(task_of(message), result, chosen, max_body_bytes)
    try:
        packed = new_packer[0]().pack(result)
    except NOT_PLAIN:
        packed = None
    except BaseException as error:
        return reply_to_unpackable(task_of(message), result, error)
    if packed is None:
        return encode_reply(task_of(message), result, chosen, max_body_bytes)
    size_bytes = len(packed)
    if size_bytes > max_body_bytes:
        return reply_to_too_large(task_of(message), size_bytes, max_body_bytes)
    return [packed] if size_bytes >= LARGE_BYTES else pack_one(1, size_bytes) + packed


def _current_for_message(message: bytes, began_at: float) -> Current:
    return current_for(task_of(message), began_at)
