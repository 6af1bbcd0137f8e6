"""Decide how a function gets the arguments of a client's call that has several, such as
``call.scale(5, 3)``. This concerns functions that can be called with a single argument.

Normally each argument fills one parameter, as in a direct call. In these cases the function instead
gets all arguments as one list, in its first parameter:

- The function cannot take that many arguments, or has ``@task(unpack=False)``.
- Its first parameter is named ``request`` or ``payload``.
- Its first parameter is annotated as a collection, and each argument could be an item of that
  collection. So ``call.mean(1, 2)`` passes ``[1, 2]`` to ``mean(numbers: list[float], digits=2)``.
"""

import sys
from collections.abc import Callable
from typing import Any, TypeVar, get_origin

from balancer.worker.loading.annotations import is_unknown, names_of, resolve, type_hints, unwrap
from balancer.worker.loading.parameters import (
    NAMES_OF_A_WHOLE_REQUEST,
    is_behind_decorator,
    signature_of,
)
from balancer.worker.loading.type_hints import item_types_of, may_be_collection, members_of
from balancer.worker.task import unpack_option_of


def argument_counts(call: Any) -> range:
    """Return the numbers of arguments, from 2 up, with which a client's call may fill separate
    parameters of the function. The range is empty if several arguments always arrive as one
    list."""
    signature = None if unpack_option_of(call) is False else signature_of(call)
    every = [*signature.parameters.values()] if signature else []
    if not every or every[0].name in NAMES_OF_A_WHOLE_REQUEST:
        return range(0)
    if any(one.kind is one.VAR_POSITIONAL for one in every) and not _may_be_wrapper(call):
        return range(2, sys.maxsize)
    return range(2, sum(one.kind < one.VAR_POSITIONAL for one in every) + 1)


def _may_be_wrapper(call: Any) -> bool:
    """Return True if the callable may be a decorator's wrapper, whose ``*args`` does not tell how
    many arguments the wrapped function takes. A decorator without ``functools.wraps`` cannot be
    recognized, so every closure and every callable object counts as a possible wrapper."""
    code = getattr(unwrap(call), "__code__", None)
    return is_behind_decorator(call) or code is None or bool({*code.co_freevars} - {"__class__"})


def item_test(call: Any) -> Callable[[list[Any]], bool]:
    """Return a function that tells whether each of several arguments can be an item of the
    collection that the first parameter of ``call`` is annotated as. Call this only if
    ``argument_counts`` is not empty."""
    signature = signature_of(call)
    assert signature is not None
    first = next(iter(signature.parameters.values()))
    collections = _collections_in(resolve(first.annotation, names_of(call)))
    return lambda arguments: any(_can_hold(one, arguments) for one in collections)


def _collections_in(hint: Any) -> list[Any]:
    """Return the collections that a type allows. A pydantic ``RootModel`` stands for its root."""
    found = []
    for one in filter(may_be_collection, members_of(hint)):
        is_root_model = getattr(one, "__pydantic_root_model__", False)
        found += _collections_in(one.model_fields["root"].annotation) if is_root_model else [one]
    return found


def _can_hold(collection: Any, arguments: list[Any]) -> bool:
    """Return True if the arguments can be the items of the collection type ``collection``. This
    checks only that an argument is a collection exactly where the item type is one. Exact types are
    not compared, because annotations are not enforced without ``@task(validate=True)``."""
    kind = get_origin(collection) or collection
    are_nested = [one is not None and may_be_collection(type(one)) for one in arguments]
    are_alike = len({*are_nested}) == 1
    if _is_array(kind):
        return are_alike and not any(_is_array(type(one)) for one in arguments)
    item_types = item_types_of(collection)
    if isinstance(kind, type) and issubclass(kind, tuple):
        item_types = item_types or [*type_hints(kind).values()] or [Any]
    if not item_types or any(isinstance(one, TypeVar) or is_unknown(one) for one in item_types):
        return are_alike
    if len(item_types) == len(arguments):
        return all(map(_allows, item_types, are_nested))
    return all(any(_allows(one, is_nested) for one in item_types) for is_nested in {*are_nested})


def _is_array(kind: Any) -> bool:
    return hasattr(kind, "__array__") and may_be_collection(kind)


def _allows(item_type: Any, is_nested: bool) -> bool:
    members = members_of(item_type)
    return any(one in (Any, object) or may_be_collection(one) == is_nested for one in members)
