"""Load a call in a worker, with the function of its ``map`` and its handles.

These arrive before the call, each as a *notice* and a pickle. ``pickled_calls.py`` is the program's
side.
"""

from collections.abc import Callable
from contextlib import suppress
from typing import Any

from balancer.executor.channel import Message
from balancer.executor.pickles import worker_globals
from balancer.executor.pickles.pickling import DEFINITIONS, loads
lazy from balancer.executor.pickles.bound_objects import BoundObjects

FUNCTION, KEPT_FUNCTION, FORGET, HANDLES = NOTICES = b"f", b"k", b"x", b"h"
"""The first byte of each kind of notice. No pickle begins with one of these. The first three are
followed by the function's token, and FORGET comes without a pickle."""
LookUp = Callable[[int], Any]
"""A function that returns the object at a place in a ``MapFunction``."""


class _Function:
    """The function of a ``map``."""

    def __init__(self, message: Message, is_kept: bool) -> None:
        self._message, self._is_kept = message, is_kept
        self._for_call: Callable[[], LookUp] | None = None
        self._globals: list[Any] = []

    def objects(self) -> LookUp:
        """Return one call's look-up of the function and its objects."""
        if self._for_call and all(one.is_current() for one in self._globals):
            for one in self._globals:
                one.lend()
            return self._for_call()
        self._for_call, count = None, len(worker_globals.arrived)
        function, others = loads(self._message)
        objects, self._globals = [function, *others], worker_globals.arrived[count:]
        if self._is_kept and self._globals:
            values = (value for one in self._globals for value in one.values())
            # If the bound objects cannot be copied here, each call loads the whole function.
            with suppress(Exception):
                self._for_call = BoundObjects(objects, values).for_call
        elif self._is_kept and issubclass(type(function), DEFINITIONS):
            self._for_call = lambda: objects.__getitem__
        return self._for_call() if self._for_call else objects.__getitem__


class CallLoader:
    """Keeps the functions of the open maps, and what the running call has loaded."""

    def __init__(self) -> None:
        self._functions: dict[bytes, _Function] = {}
        self.next_handles: Message | None = None
        self._handles: list[Any] = []
        self._objects: LookUp | None = None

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
            self.next_handles, self._handles, self._objects = None, [], None


_loading: CallLoader


def object_of_map(token: bytes, place: int) -> Any:
    _loading._objects = _loading._objects or _loading._functions[token].objects()
    return _loading._objects(place)


def handle_at(place: int) -> Any:
    return _loading._handles[place]


def second(_: Any, value: Any) -> Any:
    return value
