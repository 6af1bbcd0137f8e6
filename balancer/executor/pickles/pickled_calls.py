"""A call as it is pickled when it is submitted, with what travels beside that pickle.

- The function of a ``map`` is pickled once, and sent to each worker once.
- A *handle* is a pipe end, a socket or a PyTorch tensor. Its pickle holds a file descriptor, so it
  is pickled only when its call goes to a worker.
- Equal blocks of the pickles of waiting calls are kept once, so that one large argument of many
  calls is not copied for each.

``loaded_calls.py`` is the worker's side.
"""

import os
from collections.abc import Sequence
from contextvars import ContextVar
from itertools import chain
from typing import Any, NamedTuple
from weakref import WeakValueDictionary

from balancer.executor.channel import SMALL_BYTES, Message
from balancer.executor.pickles.pickling import Parts, message_of

BLOCK_BYTES = 4096
COPIED_BYTES_MAX = 32 * 1024 * 1024
"""How much the waiting calls may take before it pays to look for equal blocks."""


class MapFunction:
    """The function of a ``map``, as it was when ``map`` was called."""

    is_by_value = False

    def __init__(
        self,
        message: Message,
        is_kept: bool,
        sender: object = None,
        objects: Sequence[Any] = (),
        places: dict[int, int] | None = None,
        handles: Sequence[Any] = (),
        token: bytes = b"",
    ) -> None:
        self.message = message
        self.is_kept = is_kept
        """True if a worker loads it once, and copies only its bound objects for each call. One that
        can be imported but has a state is loaded for each call, as in ProcessPoolExecutor."""
        self.sender = sender
        self.objects = objects
        """The function, and the objects in its pickle that equal only themselves. An argument that
        is one of these is sent as its place here, so that it stays the same object."""
        self.places = places or {}
        self.handles = handles
        self.token = token or os.urandom(8)


map_function: ContextVar[MapFunction | None] = ContextVar("map_function", default=None)
"""The function of the ``map`` that is submitting a call. ``submit`` itself gets the user's
function, because a subclass may override it."""


class _Block:
    __slots__ = ("__weakref__", "data")

    def __init__(self, data: bytes) -> None:
        self.data = data


class PickledCall(NamedTuple):
    pickled: Message | list[list[_Block]] | BaseException
    """The pickle, or the error with which the call is to fail because it cannot be pickled."""
    function: MapFunction | None = None
    handles: Sequence[Any] = ()

    def message(self) -> Message:
        if isinstance(self.pickled, BaseException):
            raise self.pickled
        if not isinstance(self.pickled, list):
            return self.pickled
        return message_of([[one.data for one in part] for part in self.pickled])


_blocks: WeakValueDictionary[bytes, _Block] = WeakValueDictionary()


def kept(parts: Parts, calls_ahead: int) -> Message | list[list[_Block]]:
    """Return a copy of a pickle for a call that has to wait behind this many others. It stays in
    memory, because a file for each would use up the descriptors."""
    size_bytes = sum(map(len, chain(*parts)))
    is_shared = size_bytes > BLOCK_BYTES and size_bytes * calls_ahead > COPIED_BYTES_MAX
    if not is_shared and size_bytes <= SMALL_BYTES:
        return b"".join(parts[0])  # a buffer beside the pickle is never so small
    if not is_shared:
        return [[_Block(bytes(chunk)) for chunk in part] for part in parts]
    return [[block for chunk in part for block in _shared(bytes(chunk))] for part in parts]


def _shared(chunk: bytes) -> list[_Block]:
    # A longer chunk is one large value, and a shorter one has many, of which a few may differ.
    step = len(chunk) if len(chunk) > 2 * SMALL_BYTES else BLOCK_BYTES
    pieces = (chunk[at : at + step] for at in range(0, len(chunk), step))
    return [_blocks.setdefault(one, _Block(one)) for one in pieces]
