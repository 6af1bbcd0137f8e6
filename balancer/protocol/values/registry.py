"""``register_type``: the user's classes that may be sent in requests and results."""

from collections.abc import Callable
from enum import Enum
from typing import Any, NamedTuple

from msgpack import ExtType, Timestamp

BUILT_IN = (int, float, str, bytes, bytearray, list, tuple, dict)
NATIVE = frozenset({*BUILT_IN, bool, type(None), memoryview, ExtType, Timestamp} - {tuple})
"""The types that msgpack packs without asking."""
Kind = tuple[Any, Callable[[Any, Any], Any], Callable[..., Any]]
"""The tag, ``write`` and ``plain`` of a class's row in the table of types."""


class Registered(NamedTuple):
    cls: type
    name: str
    encode: Callable[[Any], Any] | None
    decode: Callable[[Any], Any] | None


by_class: dict[type, Registered] = {}
by_name: dict[str, Registered] = {}
kinds: dict[type, Kind] = {}
"""The kind of each class that has been sent since the last registration."""
encodes_built_in = False
"""True if a subclass of a type such as dict has an encoder. msgpack must then ask about subclasses
even for the plain form."""


def register_type[Value](
    cls: type[Value],
    encode: Callable[[Value], Any] | None = None,
    decode: Callable[[Any], Value] | None = None,
    *,
    name: str | None = None,
) -> type[Value]:
    """Let this process send and receive objects of the class ``cls``. Call it both in the client
    and in the handler's module. It returns the class, so it also works as a decorator.

    - ``encode``: a function that takes an object, and returns a value that can be sent in its
      place.
    - ``decode``: a function that takes such a value, and returns the object. The value comes from
      another process, so do not trust it.
    - ``name``: the name under which the objects are sent, which must be the same in the sender and
      the receiver. The default is the name of the class.

    Dataclasses, enums and named tuples need neither ``encode`` nor ``decode``.

    Raises TypeError if an argument is missing or invalid, and ValueError if another class is
    already registered under the same name.
    """
    global encodes_built_in
    if cls is tuple and (encode, decode, name) == (None, None, None):
        return cls  # tuples keep their type anyway
    if not isinstance(cls, type) or cls in (*BUILT_IN, bool, type(None), object):
        raise TypeError(
            f"register_type takes a class that msgpack cannot already pack, not {cls!r}"
        )
    if not all(function is None or callable(function) for function in (encode, decode)):
        raise TypeError(
            "the arguments encode and decode must be functions; to give the type a name, use the "
            "keyword argument name=…"
        )
    if (encode is None) != (decode is None) or (encode is None and not has_default_form(cls)):
        raise TypeError(
            f"pass both an encode and a decode function: register_type({cls.__name__}, encode, "
            "decode)"
        )
    if name is not None and (not isinstance(name, str) or not name):
        raise TypeError(f"name must be a str that is not empty, not {name!r}")
    entry = Registered(cls, name or cls.__name__, encode, decode)
    other = by_name.get(entry.name, entry).cls
    if not is_same_definition(cls, other):
        raise ValueError(
            f"{other.__module__}.{other.__qualname__} is already registered as {entry.name!r}: "
            "pass another name=…"
        )
    by_class[cls] = by_name[entry.name] = entry
    encodes_built_in |= encode is not None and issubclass(cls, BUILT_IN)
    kinds.clear()
    return cls


def has_default_form(cls: type) -> bool:
    """Return True for a dataclass, enum or named tuple, which need no encode and decode."""
    return is_named_tuple(cls) or issubclass(cls, Enum) or hasattr(cls, "__dataclass_fields__")


def is_named_tuple(cls: type) -> bool:
    return issubclass(cls, tuple) and hasattr(cls, "_fields")


def is_same_definition(cls: type, other: type) -> bool:
    """Return True if two classes come from the same definition, as when a module loads twice."""
    modules = {cls.__module__, other.__module__} - {"__main__", "__mp_main__"}
    return cls.__qualname__ == other.__qualname__ and len(modules) <= 1
