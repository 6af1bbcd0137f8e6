"""Describe a handler for the HTTP gateway: its docstring, and its types as JSON schemas.

A worker does this, because only workers import user code.
"""

import inspect
import json
import math
import sys
from contextlib import suppress
from dataclasses import is_dataclass
from functools import partial
from operator import attrgetter
from typing import Any, get_args

from balancer.protocol.wire.size_limits import DESCRIPTIONS_BYTES_MAX
from balancer.worker.contract.binding import Binding
from balancer.worker.contract.expected import Expected
from balancer.worker.contract.plain_types import needs_conversion
from balancer.worker.contract.schemas import Json, Schemas
from balancer.worker.loading.annotations import names_of, read_signature, resolve, unwrap
from balancer.worker.loading.handler_import import (
    method_of,
    names_module,
    routes_of,
    takes_batches,
    tasks_of,
)
from balancer.worker.loading.return_statements import yields
from balancer.worker.task import media_type_of

_REQUESTS, _ANSWERS = Schemas(is_answer=False), Schemas(is_answer=True)
_SUMMARY_CHARACTERS_MAX = 200


def describe_handler(spec: str, *, has_sole_method: bool = False) -> str:
    """Return a handler's docstrings and JSON schemas as JSON, for the HTTP gateway's API
    description.

    The JSON object has an entry for each method that clients can call by name, and an entry named
    "" for the handler itself. ``has_sole_method`` says that the handler's only method also gets the
    requests that name no method, so the entry "" describes that method, too. If the JSON would
    exceed DESCRIPTIONS_BYTES_MAX, each entry keeps only a summary and its media type, or else
    only the media type. If even that is too large, the object is empty.
    """
    found: dict[str, Json] = {}
    # Describing runs user code, and an error there must not keep the worker from starting.
    with suppress(Exception):
        found = _describe_all(spec)
        if has_sole_method:
            of_class, of_method = found.values()
            found[""] = of_method | {"text": of_class["text"] or of_method["text"]}
    summaries = {name: _summary(one) for name, one in found.items()}
    media_types = {name: _only(one, "media_type") for name, one in found.items()}
    texts = map(json.dumps, (found, summaries, media_types, {}))
    return next(text for text in texts if len(json.dumps(text)) <= DESCRIPTIONS_BYTES_MAX)


def _summary(described: Json) -> Json:
    """Return the first line of a function's docstring, and the media type of its results."""
    text = described["text"].partition("\n")[0][:_SUMMARY_CHARACTERS_MAX]
    return {"text": text, **_only(described, "media_type")}


def _only(fields: Json, *keys: str) -> Json:
    return {key: fields[key] for key in keys if key in fields}


def _describe_all(spec: str) -> dict[str, Json]:
    module, _, path = spec.partition(":")
    target: Any = sys.modules[module]
    if names_module(spec):
        routes = tasks_of(target)
    else:
        target = attrgetter(path)(target)
        routes = routes_of(target) if isinstance(target, type) else []
    if routes:
        methods = {route: _describe_call(method_of(target, route)) for route in routes}
        return {"": {"text": _own_text(target)}, **methods}
    if takes_batches(target):
        described = _describe_call(method_of(target, "batch"), is_batch=True)
        described["answer"] = described["answer"].get("items", {})
    else:
        is_function = inspect.isroutine(unwrap(target))
        described = _describe_call(target if is_function else method_of(target, "__call__"))
    return {"": described | {"text": described["text"] or _own_text(target)}}


def _own_text(target: Any) -> str:
    """Return the docstring of a module, class or instance. Return "" for a ``partial``, and if
    ``@dataclass`` has generated the docstring, which then shows the defaults of all fields."""
    text = inspect.cleandoc(target.__doc__ or "")
    kind = target if isinstance(target, type) else type(target)
    is_generated = is_dataclass(kind) and text.startswith(f"{kind.__name__}(")
    return "" if is_generated or isinstance(target, partial) else text


def _describe_call(call: Any, *, is_batch: bool = False) -> Json:
    answer = None
    with suppress(ValueError):  # a function that is written in C may have no signature
        answer = resolve(read_signature(call).return_annotation, names_of(call))
    text = inspect.getdoc(unwrap(call) if isinstance(call, partial) else call) or ""
    has_chunks, binding = yields(call), Binding(call, is_batch=is_batch)
    media_type = None if has_chunks else media_type_of(call)
    return {
        "text": "" if text == type.__call__.__doc__ else text,
        "answer": _ANSWERS.array_of(get_args(answer)) if has_chunks else _ANSWERS.of(answer),
        "has_chunks": has_chunks,
        **({"media_type": media_type} if media_type else {}),
        "names": [*binding.open.named],
        "by_name": binding.opened is not None,
        "request": _request_schema(binding),
    }


def _request_schema(binding: Binding) -> Json:
    """Return the schema of the map of all arguments, or else that of the first argument."""
    if (parameters := binding.opened) is None:
        return _argument_schema(binding.first, binding)
    how = "by name or in a list" if binding.unpacked else "by name"
    return {
        "type": "object",
        "description": f"Parameters, {how}: {parameters}.",
        "properties": {
            name: _argument_schema(binding.expected[name], binding) | _default_schema(one.default)
            for name, one in parameters.named.items()
        },
        "required": parameters.required,
        "additionalProperties": parameters.takes_other_names,
    }


def _argument_schema(expected: Expected, binding: Binding) -> Json:
    """Return the schema of one parameter. If pydantic converts its values, it is pydantic's schema,
    which includes the constraints that pydantic checks."""
    if binding.validates or (binding.checks and needs_conversion(expected.hint)):
        with suppress(ModuleNotFoundError):
            if schema := _REQUESTS.from_pydantic(expected.hint):
                return schema
    return _REQUESTS.of(resolve(expected.hint, {}))


def _default_schema(value: Any) -> Json:
    """Return the ``default`` entry of a schema for this default value. Only numbers and booleans
    are shown, because a string may be a password."""
    is_shown = type(value) in (int, bool) or (type(value) is float and math.isfinite(value))
    return {"default": value} if is_shown else {}
