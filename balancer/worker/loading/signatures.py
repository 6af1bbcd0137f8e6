"""Decide from the signature of a function how its callers may fill its parameters.

The worker asks ``argument_counts`` for calls. The HTTP gateway imports no user code, so it gets the
decisions for JSON, forms, queries and its documents from ``describe_signature``. The table
"Arguments" in the manual's rules for handlers describes the result.
"""

import sys
from collections.abc import Collection, Iterable, Mapping
from inspect import Parameter
from types import NoneType, UnionType
from typing import Annotated, Any, Union, get_args, get_origin

from balancer.worker.loading.annotations import evaluate, is_unknown, names_of, resolve, unwrap
from balancer.worker.loading.handler_import import parameters_of
from balancer.worker.loading.parameters import (
    NAMES_OF_A_WHOLE_REQUEST,
    Parameters,
    is_behind_decorator,
    signature_of,
)
from balancer.worker.task import unpack_option_of, validate_option_of


def argument_counts(call: Any) -> range:
    """Return the numbers of arguments with which a call such as ``call.scale(5, 3)`` fills several
    parameters of a function that gets other requests whole."""
    signature = None if unpack_option_of(call) is False else signature_of(call)
    every = [*signature.parameters.values()] if signature else []
    if not every or every[0].name in NAMES_OF_A_WHOLE_REQUEST:
        return range(0)
    if any(map(_may_be_collection, _choices(resolve(every[0].annotation, names_of(call))))):
        return range(0)
    if any(one.kind is one.VAR_POSITIONAL for one in every) and not _may_be_wrapper(call):
        return range(2, sys.maxsize)
    return range(2, sum(one.kind < one.VAR_POSITIONAL for one in every) + 1)


def _may_be_collection(hint: Any) -> bool:
    """Return True for a type that a list can stand for, and for one that cannot be evaluated."""
    kind = get_origin(hint) or hint
    if is_unknown(kind) or kind is Iterable or getattr(kind, "__pydantic_root_model__", False):
        return True
    is_collection = isinstance(kind, type) and issubclass(kind, Collection)
    return is_collection and not issubclass(kind, str | bytes | bytearray | memoryview | Mapping)


def _may_be_wrapper(call: Any) -> bool:
    """Return True if ``*args`` may stand for the unknown parameters of a function inside. A
    decorator without ``functools.wraps`` returns a closure or an object."""
    code = getattr(unwrap(call), "__code__", None)
    return is_behind_decorator(call) or code is None or bool({*code.co_freevars} - {"__class__"})


def _choices(hint: Any) -> list[Any]:
    """Return the members of a union except None, or else the type itself. Aliases are followed."""
    kind = get_origin(hint) or hint
    if kind is Union or kind is UnionType:
        return [choice for one in get_args(hint) for choice in _choices(one)]
    if kind is Annotated:
        return _choices(get_args(hint)[0])
    try:
        for attribute in ("__value__", "__supertype__", "__bound__"):
            if (meant := getattr(kind, attribute, None)) is not None:
                return _choices(meant)
    except Exception:  # the value of a type statement is any expression, and is evaluated now
        return [None]
    return [] if hint is NoneType else [hint]


def describe_signature(call: Any, *, unpacks_maps: bool) -> dict[str, Any]:
    """Return the fields of the HTTP gateway's ``Signature`` for a function. ``unpacks_maps`` is
    True if a map fills its parameters although it gets other requests whole."""
    unpacked, validates = parameters_of(call), bool(validate_option_of(call))
    parameters = unpacked or _parameters(call)
    if parameters is None or not parameters.named:
        return {"by_name": unpacked is not None}
    named = parameters.named
    first = next(iter(named.values()))
    if not (unpacked or unpacks_maps) and _is_made_into_collection(first, call):
        return {}  # the annotation says nothing about the request, which may be one CSV file
    kinds = {} if validates else {name: _text_type(one, call) for name, one in named.items()}
    positions = [
        name
        for name, one in named.items()
        if not (parameters.takes_more_items and one.kind is one.KEYWORD_ONLY)
    ]
    return {
        "names": [*named],
        "required": parameters.required,
        "by_name": unpacked is not None or unpacks_maps,
        "positions": positions if unpacked else None,
        "text_types": {name: kind for name, kind in kinds.items() if kind},
        "takes_bytes": unpacked is None and _type_of_request(first, call) is bytes,
        "validates": validates,
    }


def describe_batch_signature(batch: Any) -> dict[str, Any]:
    """Return the same for one request of a handler's ``batch()``, which has no name."""
    parameters = _parameters(batch)
    first = next(iter(parameters.named.values()), None) if parameters else None
    return {
        "takes_bytes": first is not None and get_args(_type_of_request(first, batch)) == (bytes,),
        "validates": bool(validate_option_of(batch)),
    }


def _parameters(call: Any) -> Parameters | None:
    signature = signature_of(call, trusts_decorators=bool(validate_option_of(call)))
    return Parameters(signature) if signature else None


def _is_made_into_collection(first: Parameter, call: Any) -> bool:
    """Return True if a decorator or a validator gets the request for a collection first."""
    hint = resolve(first.annotation, names_of(call))
    if not any(map(_may_be_collection, _choices(hint))):
        return False
    if not validate_option_of(call):
        return is_behind_decorator(call)
    metadata = getattr(_type_of_request(first, call), "__metadata__", ())
    marks = {type(one).__name__ for one in metadata}
    return bool(marks & {"BeforeValidator", "PlainValidator", "WrapValidator"})


def _type_of_request(first: Parameter, call: Any) -> Any:
    if validate_option_of(call):
        # Keep ``Annotated``, because a validator in it may accept any value.
        return evaluate(first.annotation, names_of(call))
    # A decorator may convert the request, and the annotation then describes what comes out of it.
    return None if is_behind_decorator(call) else resolve(first.annotation, names_of(call))


def _text_type(parameter: Parameter, call: Any) -> str | None:
    """Return "int", "float" or "bool" for a parameter of that type, also optional or in a list."""
    choices = _choices(resolve(parameter.annotation, names_of(call)))
    if len(choices) == 1 and get_origin(choices[0]) is list:
        choices = [choice for item in get_args(choices[0]) for choice in _choices(item)]
    return choices[0].__name__ if choices in ([int], [float], [bool]) else None
