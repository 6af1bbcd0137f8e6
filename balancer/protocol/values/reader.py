"""Let msgpack unpack a payload with tags (see ``writer.py``), and rebuild each tagged value.

The payload comes from a peer, and is not trusted. A tag selects a row of the table of types, a
registered class or a class that is loaded already, so nothing that a peer names is imported. No
hook unpacks further msgpack, so nesting ends at msgpack's own limit.
"""

from collections.abc import Callable
from contextlib import suppress
from operator import eq
from typing import Any

from msgpack import ExtType, UnpackException, unpackb

from balancer.protocol.values import classes
from balancer.protocol.values.budget import Budget, TooLarge
from balancer.protocol.values.rows import INVALID, Tag
from balancer.protocol.values.type_table import PLAIN_TAGS, TAGS
from balancer.protocol.values.unsendable import Unsendable
from balancer.protocol.values.writer import PlainWriter
from balancer.protocol.wire.encoding import Blob, WireError, unreadable
from balancer.protocol.wire.payloads import TAG_CODE, split, view_of
from balancer.protocol.wire.size_limits import GROWTH_BYTES_LEAST, GROWTH_MAX
from balancer.protocol.wire.value_paths import at_place

PROBLEM_CHARS_MAX = 300
_TUPLE = TAGS[b"tuple"]
_UNHASHABLE = (
    "a dict key is an object of an unknown class; call balancer.register_type() for that class on "
    "both sides, or convert the key with dataclasses.astuple()"
)


class Reader(Budget):
    """Reads one payload for a Python program."""

    is_plain = False
    _found = _rebuilt = 0
    """How many tags msgpack has met, and how many values were rebuilt from them."""

    def __init__(
        self,
        packed: memoryview,
        memory: memoryview,
        is_request: bool = False,
        models: Any = None,
        arrive_equal: Callable[[Any, Any], bool] = eq,
    ) -> None:
        self.arrive_equal = arrive_equal
        """Tells whether a receiver would get equal values for two values."""
        self.is_request = is_request
        self.models = models
        self.memory = memory
        self.unread_bytes = len(memory)
        self.room_bytes = max(GROWTH_BYTES_LEAST, GROWTH_MAX * (len(packed) + len(memory)))
        self._packed = packed
        self._table = PLAIN_TAGS if self.is_plain else TAGS
        self._class_tags: dict[bytes, Tag] = {}

    def read(self) -> Any:
        """Return the value, or raise a WireError that names the faulty part."""
        try:
            value = unpackb(
                self._packed, strict_map_key=False, ext_hook=self._tag, list_hook=self._rebuild
            )
        except WireError as error:
            problem = str(error)[:PROBLEM_CHARS_MAX].encode(errors="replace").decode()
            place = _place_of(self._rebuilt, self._packed)
            raise type(error)(at_place(place, problem)) from error.__cause__
        except (*INVALID, UnpackException) as error:
            if "unhashable" in str(error):
                raise WireError(_UNHASHABLE) from error
            raise unreadable(error, self._packed) from error
        if self._found != self._rebuilt:
            raise WireError("a tag is not the first item of an array")
        return value

    def _tag(self, code: int, name: bytes) -> Any:
        if code != TAG_CODE:
            return ExtType(code, name)
        self._found += 1
        tag = self._table.get(name) or self._class_tags.get(name)
        return tag or self._class_tags.setdefault(name, classes.read_tag(name, self))

    def _rebuild(self, items: list[Any]) -> Any:
        if not items or type(tag := items[0]) is not Tag:
            return items
        if tag is _TUPLE:  # one more call would take a third longer
            value = tuple(items[1:])
        else:
            items[0] = self
            try:
                value = tag.read(*items)
            except WireError:
                raise
            except tag.faults as error:
                problem = f"decoding a {tag.name} raised {type(error).__name__}: {error}"
                raise WireError(problem) from error
        self._rebuilt += 1
        return value


class PlainReader(Reader):
    """Reads one payload as its plain form."""

    is_plain = True


def flatten(payload: Blob, bytes_max: int) -> bytes:
    """Return the plain form of a marked payload, as the balancer needs it for a worker in another
    language. That takes neither NumPy, pandas nor the user's code. Raise TooLarge if the plain form
    has more than ``bytes_max``, and WireError if the payload is invalid."""
    reader = PlainReader(*split(view_of(payload)))
    reader.room_bytes = bytes_max
    try:
        plain = PlainWriter(room_bytes=bytes_max).pack(reader.read())
    except Unsendable as error:
        raise WireError(str(error)) from error
    if len(plain) > bytes_max:
        raise TooLarge(f"the plain form has {len(plain)} bytes")
    return plain


class _Unread(list[Any]):
    """The form of a tagged value that has not been rebuilt."""

    __hash__ = object.__hash__  # type: ignore[assignment]


def _place_of(number: int, packed: memoryview) -> list[Any]:
    """Return the keys and indexes that lead to the tagged value with this number, counted in the
    order in which the values end. Return none if the payload is damaged."""
    forms: list[_Unread] = []

    def keep(items: list[Any]) -> Any:
        if not items or items[0] is not _Unread:
            return items
        forms.append(_Unread(items[1:]))
        return forms[-1]

    def tag(code: int, _: bytes) -> Any:
        return _Unread if code == TAG_CODE else None

    with suppress(*INVALID, UnpackException):
        value = unpackb(packed, strict_map_key=False, ext_hook=tag, list_hook=keep)
        return _path_to(forms[number], value) or []
    return []


def _path_to(goal: _Unread, value: Any) -> list[Any] | None:
    if value is goal:
        return []
    if type(value) is _Unread:
        value = value[0] if value and type(value[0]) is dict else [*value]
    if type(value) in (dict, list):
        for step, part in value.items() if type(value) is dict else enumerate(value):
            if (steps := _path_to(goal, part)) is not None:
                return [step, *steps]
    return None
