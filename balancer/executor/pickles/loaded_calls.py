"""Load a call in a worker, with the function of its ``map`` and its handles.

These arrive before the call, each as a *notice* and a pickle. ``pickled_calls.py`` is the program's
side.
"""

from typing import Any

from balancer.executor.channel import Message
from balancer.executor.pickles import worker_globals
from balancer.executor.pickles.pickling import loads

FUNCTION, KEPT_FUNCTION, FORGET, HANDLES = NOTICES = b"f", b"k", b"x", b"h"
"""The first byte of each kind of notice. No pickle begins with one of these. The first three are
followed by the function's token, and FORGET comes without a pickle."""


class _Function:
    """The function of a ``map``."""

    def __init__(self, message: Message, is_kept: bool) -> None:
        self._message, self._is_kept = message, is_kept
        self._objects: list[Any] = []
        self._globals: list[worker_globals.Arrived] = []

    def objects(self) -> list[Any]:
        if self._objects and all(one.is_current() for one in self._globals):
            for one in self._globals:
                one.lend()
            return self._objects
        self._objects, self._globals, count = [], [], len(worker_globals.arrived)
        function, others = loads(self._message)
        if self._is_kept:
            self._objects, self._globals = [function, *others], worker_globals.arrived[count:]
        return [function, *others]


class CallLoader:
    """Keeps the functions of the open maps, and what the running call has loaded."""

    def __init__(self) -> None:
        self._functions: dict[bytes, _Function] = {}
        self.next_handles: Message | None = None
        self._handles: list[Any] = []
        self._objects: list[Any] = []

    def take(self, notice: bytes, message: Message | None) -> None:
        if message is None:
            del self._functions[notice[1:]]
        elif notice == HANDLES:
            self.next_handles = message
        else:
            self._functions[notice[1:]] = _Function(message, notice[:1] == KEPT_FUNCTION)

    def load(self, message: Message) -> Any:
        global _loading
        _loading = self
        try:
            if self.next_handles is not None:
                self._handles = loads(self.next_handles)
            return loads(message)
        finally:
            self.next_handles, self._handles, self._objects = None, [], []


_loading: CallLoader


def object_of_map(token: bytes, place: int) -> Any:
    _loading._objects = _loading._objects or _loading._functions[token].objects()
    return _loading._objects[place]


def handle_at(place: int) -> Any:
    return _loading._handles[place]


def second(_: Any, value: Any) -> Any:
    return value
