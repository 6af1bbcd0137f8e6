"""Convert dataclasses, enums and named tuples to values that can be sent, and back.

An object's *form* is the value that is sent in its place. These three kinds of class have a default
form, so the user need not register ``encode`` and ``decode`` functions for them.
"""

import dataclasses
from enum import Enum
from functools import lru_cache
from typing import Any

from balancer.values import registry

SCALARS = {type(None), bool, int, float, str, bytes}
ALL_PLAIN = SCALARS | {list, dict, tuple}


def entry_for(cls: type) -> registry.Registered | None:
    """Return how a class is serialised: as it was registered, or else in the default form of a
    dataclass, enum or named tuple. Return None for any other class."""
    if cls in ALL_PLAIN:
        return None
    for base in cls.__mro__:
        entry = registry.by_class.get(base)
        if entry is not None and (base is cls or entry.encode is not None):
            return entry
    if not registry.has_default_form(cls) or is_extension(cls):
        return None
    namesake = registry.by_name.get(cls.__name__)
    is_taken = namesake is not None and not registry.is_same_definition(cls, namesake.cls)
    return registry.Registered(cls, "" if is_taken else cls.__name__, None, None)


def is_extension(cls: type) -> bool:
    """Return True for msgpack's own classes. Its ExtType is a named tuple."""
    return cls.__module__ == "msgpack.ext"


def default_form(value: Any) -> Any:
    if isinstance(value, Enum):
        return value.value
    if isinstance(value, tuple):
        return tuple(value) if registry.keeps_tuples else list(value)
    if isinstance(value, dict):
        # A dataclass that is also a dict is sent as its items, as msgpack itself would pack it.
        return dict(value)
    return {field.name: getattr(value, field.name) for field in dataclasses.fields(value)}


def from_default_form(cls: Any, form: Any) -> Any:
    if issubclass(cls, Enum):
        return cls(form)
    if issubclass(cls, tuple):
        return cls(*form)
    if not (later := _fields_set_later(cls)):
        return cls(**form)
    value = cls(**{name: item for name, item in form.items() if name not in later})
    for name in later & form.keys():
        object.__setattr__(value, name, form[name])  # the class may be frozen
    return value


@lru_cache
def _fields_set_later(cls: Any) -> frozenset[str]:
    return frozenset(field.name for field in dataclasses.fields(cls) if not field.init)
