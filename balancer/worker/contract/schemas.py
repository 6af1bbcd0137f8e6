"""Turn a Python type into a JSON schema. The schema of a pydantic model comes from pydantic."""

import typing
from collections import abc
from dataclasses import dataclass, fields, is_dataclass
from types import NoneType, UnionType
from typing import Any, get_args, get_origin

from balancer.worker.loading.annotations import is_model, type_hints
lazy from balancer.worker.contract.pydantic_schemas import pydantic_schema

Json = dict[str, Any]

_BYTES_IN_REQUEST = {"format": "binary"}
"""The schema of ``bytes`` in a request: an uploaded file. It is not base64 as in an answer, because
the HTTP gateway never decodes a string in a request as base64."""
_BYTES_IN_ANSWER = {"contentEncoding": "base64"}

_JSON_TYPES = {str: "string", int: "integer", float: "number", bool: "boolean", NoneType: "null"}
_DEPTH_MAX = 3
"""How deeply nested dataclasses and TypedDicts are described. A deeper class is shown as an object
without properties, which also ends the description of a recursive type."""


@dataclass(frozen=True)
class Schemas:
    """Makes the schemas of requests, or those of answers."""

    is_answer: bool

    def of(self, hint: Any, depth: int = 0) -> Json:
        """Return the JSON schema of a type. An empty one allows any value."""
        kind, arguments = get_origin(hint) or hint, get_args(hint)
        if kind is UnionType:
            return {"anyOf": [self.of(one, depth) for one in arguments]}
        if kind is typing.Literal and all(type(one) in _JSON_TYPES for one in arguments):
            return {"enum": [*arguments]}
        if not isinstance(kind, type):
            return {}
        if kind in _JSON_TYPES:
            return {"type": _JSON_TYPES[kind]}
        if kind in (bytes, bytearray, memoryview):
            return {"type": "string"} | (_BYTES_IN_ANSWER if self.is_answer else _BYTES_IN_REQUEST)
        if kind in (list, set, frozenset, abc.Sequence, abc.Iterable):
            return self.array_of(arguments, depth)
        if issubclass(kind, tuple):
            return {"type": "array"}
        if kind in (dict, abc.Mapping) and len(arguments) == 2:
            return {"type": "object", "additionalProperties": self.of(arguments[1], depth)}
        if is_model(kind):
            return self.from_pydantic(kind) or {"type": "object"}
        if is_dataclass(kind) or issubclass(kind, abc.Mapping):
            properties = self._properties(kind, depth + 1) if depth < _DEPTH_MAX else {}
            return {"type": "object", **properties}
        return {}

    def array_of(self, arguments: tuple[Any, ...], depth: int = 0) -> Json:
        return {"type": "array"} | ({"items": self.of(arguments[0], depth)} if arguments else {})

    def from_pydantic(self, hint: Any) -> Json | None:
        """Return pydantic's schema of a type, or None if it has none. This imports pydantic, so
        call it only for a handler that uses pydantic."""
        return pydantic_schema(hint, is_answer=self.is_answer)

    def _properties(self, kind: Any, depth: int) -> Json:
        """Return the fields of a dataclass or a TypedDict as parts of a schema."""
        hints = type_hints(kind)
        if is_dataclass(kind):
            # A field is required if it has neither a default nor a default factory. Both attributes
            # are then the same object, MISSING.
            is_required = {one.name: one.default is one.default_factory for one in fields(kind)}
        elif hasattr(kind, "__required_keys__"):
            is_required = {name: name in kind.__required_keys__ for name in hints}
        else:
            return {}
        return {
            "properties": {name: self.of(hints.get(name), depth) for name in is_required},
            "required": [name for name in is_required if is_required[name]],
        }
