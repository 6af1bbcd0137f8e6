"""The classes in drawn signatures, and a check of types that shares no code with the product."""

from dataclasses import dataclass
from enum import Enum
from types import UnionType
from typing import Literal, get_args, get_origin, get_type_hints

from pydantic import BaseModel


class Mode(Enum):
    KEEP = "keep"
    DROP = "drop"


@dataclass
class Point:
    x: int
    y: int


class Order(BaseModel):
    item: str
    count: int


def is_of(value, hint):
    """Return True if the value has the type. As for a type checker, an int may be a float."""
    kind, parts = get_origin(hint) or hint, get_args(hint)
    if kind is UnionType:
        return any(is_of(value, one) for one in parts)
    if kind is Literal:
        return any(type(value) is type(one) and value == one for one in parts)
    if type(value) is not kind:
        return kind is float and type(value) is int
    if kind is list:
        return all(is_of(one, parts[0]) for one in value)
    if kind is tuple:
        return len(value) == len(parts) and all(map(is_of, value, parts, strict=True))
    if kind is dict:
        return all(is_of(key, parts[0]) and is_of(one, parts[1]) for key, one in value.items())
    fields = get_type_hints(kind) if kind in (Point, Order) else {}
    return all(is_of(getattr(value, name), one) for name, one in fields.items())


def report(*pairs):
    """Return what a function has got, from the value and the annotation of each parameter."""
    return {"fit": [is_of(*pair) for pair in pairs], "values": [repr(one) for one, _ in pairs]}
