"""Describe a handler for the HTTP gateway: its docstring, and its types as JSON schemas.

A worker does this, because only workers import user code.
"""

import inspect
import json
import math
import sys
import typing
from collections import abc
from contextlib import suppress
from dataclasses import fields, is_dataclass
from functools import partial
from operator import attrgetter
from types import MethodType, NoneType, SimpleNamespace, UnionType
from typing import Any, get_args, get_origin

from balancer.worker.loading.handler_import import (
    attribute_of_class,
    parameters_of,
    routes_of,
    takes_batches,
)
from balancer.worker.loading.parameters import KEEP_UNDEFINED_NAMES, Parameters
from balancer.worker.loading.return_statements import yields

Json = dict[str, Any]

BYTES_MAX = 200_000
"""The launcher takes reports of up to 256 KiB."""
_JSON_TYPES = {str: "string", int: "integer", float: "number", bool: "boolean", NoneType: "null"}
_DEPTH_MAX = 3
"""Of classes within classes. Deeper ones have no properties, which also ends a recursive type."""


def describe_handler(spec: str) -> str:
    """Return a handler's docstrings and JSON schemas for the HTTP gateway's API description. The
    JSON object has an entry for each method that serves a route, and one named "" for the
    handler."""
    module, _, path = spec.partition(":")
    found: dict[str, Json] = {}
    with suppress(Exception):  # it runs user code, and must not keep a worker from starting
        found = _describe_all(attrgetter(path)(sys.modules[module]))
    summaries = {name: {"text": one["text"].partition("\n")[0]} for name, one in found.items()}
    texts = map(json.dumps, (found, summaries, {}))
    return next(text for text in texts if len(json.dumps(text)) <= BYTES_MAX)


def _describe_all(target: Any) -> dict[str, Json]:
    if isinstance(target, type) and (routes := routes_of(target)):
        methods = {route: _describe_call(_method(target, route)) for route in routes}
        return {"": {"text": _own_text(target)}, **methods}
    if takes_batches(target):
        described = _describe_call(_method(target, "batch"))
        described |= {part: described[part].get("items", {}) for part in ("request", "answer")}
    else:
        is_function = inspect.isroutine(_unwrap(target))
        described = _describe_call(target if is_function else _method(target, "__call__"))
    return {"": described | {"text": described["text"] or _own_text(target)}}


def _method(owner: Any, name: str) -> Any:
    """Return the method of a class or an instance, with a signature that has no ``self``."""
    method = getattr(owner, name)
    is_unbound = isinstance(owner, type) and inspect.isfunction(attribute_of_class(owner, name))
    return MethodType(method, owner) if is_unbound else method


def _own_text(target: Any) -> str:
    """Return the docstring of a class or an instance, but none that Python has supplied."""
    text = inspect.cleandoc(target.__doc__ or "")
    is_generated = is_dataclass(target) and text.startswith(f"{getattr(target, '__name__', '')}(")
    return "" if is_generated or isinstance(target, partial) else text


def _unwrap(call: Any) -> Any:
    call = inspect.unwrap(call)
    return _unwrap(call.func) if isinstance(call, partial) else call


def _describe_call(call: Any) -> Json:
    function = _unwrap(call)
    names = getattr(function, "__globals__", {})
    request = answer = None
    with suppress(ValueError):  # written in C
        signature = inspect.signature(call, **KEEP_UNDEFINED_NAMES)
        for parameter in [*signature.parameters.values()][:1]:
            request = _resolve(parameter.annotation, names)
        answer = _resolve(signature.return_annotation, names)
    text = inspect.getdoc(function if isinstance(call, partial) else call) or ""
    has_chunks, parameters = yields(call), parameters_of(call)
    return {
        "text": "" if text == type.__call__.__doc__ else text,
        "request": _parameters_schema(parameters, names) if parameters else _schema(request),
        "answer": _array_of(get_args(answer)) if has_chunks else _schema(answer),
        "has_chunks": has_chunks,
    }


def _parameters_schema(parameters: Parameters, names: Json) -> Json:
    """Return the schema of a request that has the arguments of a function by their names."""
    return {
        "type": "object",
        "description": f"Parameters, by name or in a list: {parameters}.",
        "properties": {
            name: _schema(_resolve(one.annotation, names)) | _default_schema(one.default)
            for name, one in parameters.named.items()
        },
        "required": parameters.required,
        "additionalProperties": parameters.takes_other_names,
    }


def _default_schema(value: Any) -> Json:
    """Return a default as part of a schema. Texts are left out, because one may be a password."""
    is_shown = type(value) in (int, bool) or (type(value) is float and math.isfinite(value))
    return {"default": value} if is_shown else {}


class _UndefinedMeta(type):
    def __getattr__(cls, name: str) -> Any:
        if name.startswith("_"):
            raise AttributeError(name)
        return cls

    def __getitem__(cls, _: object) -> Any:
        return cls


class _Undefined(metaclass=_UndefinedMeta):
    """A placeholder in annotations for a name that is imported only under ``TYPE_CHECKING``."""


def _resolve(annotation: Any, names: Json) -> Any:
    return _type_hints(SimpleNamespace(__annotations__={"it": annotation}), names).get("it")


def _type_hints(owner: Any, names: Json | None = None) -> Json:
    """Return the evaluated annotations, or none if that fails."""
    undefined: Json = {}
    while True:
        try:
            return typing.get_type_hints(owner, names, undefined)
        except NameError as error:
            if error.name is None or error.name in undefined:
                return {}
            undefined[error.name] = getattr(typing, error.name, _Undefined)
        except Exception:  # an annotation can be any expression
            return {}


def _schema(hint: Any, depth: int = 0) -> Json:
    """Return the JSON schema of a type. An empty one allows any value."""
    kind, arguments = get_origin(hint) or hint, get_args(hint)
    if kind is typing.Union or kind is UnionType:
        return {"anyOf": [_schema(one, depth) for one in arguments]}
    if kind is typing.Literal and all(type(one) in _JSON_TYPES for one in arguments):
        return {"enum": [*arguments]}
    if not isinstance(kind, type):
        return {}
    if kind in _JSON_TYPES:
        return {"type": _JSON_TYPES[kind]}
    if kind in (bytes, bytearray, memoryview):
        return {"type": "string", "contentEncoding": "base64"}
    if kind in (list, set, frozenset, abc.Sequence, abc.Iterable):
        return _array_of(arguments, depth)
    if issubclass(kind, tuple):
        return {"type": "array"}
    if kind in (dict, abc.Mapping) and len(arguments) == 2:
        return {"type": "object", "additionalProperties": _schema(arguments[1], depth)}
    if is_dataclass(kind) or _is_model(kind) or issubclass(kind, abc.Mapping):
        return {"type": "object", **(_properties(kind, depth + 1) if depth < _DEPTH_MAX else {})}
    return {}


def _is_model(kind: type) -> bool:
    """Return True for a pydantic model that is sent as a map of its fields."""
    has_fields = isinstance(getattr(kind, "model_fields", None), dict)
    return has_fields and not getattr(kind, "__pydantic_root_model__", False)


def _array_of(arguments: tuple[Any, ...], depth: int = 0) -> Json:
    return {"type": "array"} | ({"items": _schema(arguments[0], depth)} if arguments else {})


def _properties(kind: Any, depth: int) -> Json:
    """Return the fields of a dataclass, a TypedDict or a pydantic model as parts of a schema."""
    hints = _type_hints(kind)
    if is_dataclass(kind):
        # Both are MISSING in a field without a default.
        is_required = {one.name: one.default is one.default_factory for one in fields(kind)}
    elif _is_model(kind):
        is_required = {name: one.is_required() for name, one in kind.model_fields.items()}
        hints = {name: one.annotation for name, one in kind.model_fields.items()}
    elif hasattr(kind, "__required_keys__"):
        is_required = {name: name in kind.__required_keys__ for name in hints}
    else:
        return {}
    return {
        "properties": {name: _schema(hints.get(name), depth) for name in is_required},
        "required": [name for name in is_required if is_required[name]],
    }
