"""Tell what an annotation says about plain values: those of msgpack, JSON and forms.

This needs no library. A class without a plain form, such as an array or a name that is imported
only for type checkers, says nothing.
"""

import typing
from collections import Counter, OrderedDict, abc, defaultdict, deque
from collections.abc import Callable, Iterable, Iterator
from enum import Enum
from functools import cache
from os import PathLike
from types import GenericAlias, NoneType, UnionType
from typing import Annotated, Any, Literal, TypeAliasType, Union, get_args, get_origin, is_typeddict

from balancer.protocol.values.classes import has_fields, row_with_encoder
from balancer.protocol.values.registry import is_named_tuple
from balancer.worker.loading.annotations import follow_aliases, is_model, type_hints
from balancer.worker.loading.type_hints import members_of

Test = Callable[[Any], bool]

_SCALARS = {one: {one} for one in (str, bytes, int, bool, NoneType)} | {float: {float, int}}
"""The types of the plain values that each scalar annotation allows."""
_PLAIN_FOR: dict[type, type] = {
    **dict.fromkeys((abc.Sequence, abc.MutableSequence, abc.Collection, abc.Iterable), list),
    **dict.fromkeys((abc.Mapping, abc.MutableMapping), dict),
}
COLLECTIONS = (list, tuple, abc.Set, deque)
"""The classes whose plain form is a list."""
_CONVERTED = {tuple, set, frozenset, abc.Set, deque, Counter, OrderedDict, defaultdict, PathLike}
_CONVERTED_MODULES = {
    "datetime",
    "decimal",
    "fractions",
    "ipaddress",
    "pathlib",
    "uuid",
    "zoneinfo",
}
"""The other modules of the standard library whose classes pydantic makes from plain values."""
_QUALIFIERS = (typing.Required, typing.NotRequired, typing.ReadOnly)


def kind_of(hint: Any) -> Any:
    """Return a type without its arguments: ``list`` for ``list[int]``."""
    return get_origin(hint) or hint


def simplified(hint: Any) -> Any:
    """Return the type that a request must have for an annotation. An abstract collection becomes a
    list or a dict, and whatever has no plain form becomes Any."""
    kind, items = kind_of(hint), get_args(hint)
    if kind is Annotated:
        return hint if any(map(is_for_pydantic, items[1:])) else simplified(items[0])
    if kind is UnionType:
        members = [*map(simplified, items)]
        return Any if Any in members else Union[*members]
    if kind is Literal or type(kind) is TypeAliasType:  # only a recursive alias is left here
        return hint
    if kind in _QUALIFIERS and items:
        return simplified(items[0])
    if not isinstance(kind, type):  # a NewType or a type parameter stands for other types
        members = [one for one in members_of(hint) if one not in (hint, None)]
        return simplified(Union[*members]) if members else Any
    if row_with_encoder(kind):  # only the user's own function can read its plain form
        return Any
    if kind in _SCALARS or has_fields(kind) or is_typeddict(kind):
        return hint
    if (kind := _PLAIN_FOR.get(kind, kind)) in (list, dict) or _is_converted(kind):
        items = tuple(one if one is ... else simplified(one) for one in items)
        return GenericAlias(kind, items) if items else kind
    return next((one for one in (*_SCALARS, list, dict) if issubclass(kind, one)), Any)


def _is_converted(kind: type) -> bool:
    """Return True if pydantic makes this class, which has no fields, from a plain value."""
    if kind in _CONVERTED or kind.__module__.partition(".")[0] in _CONVERTED_MODULES:
        return True
    is_base_model = is_model(kind)
    return (
        issubclass(kind, Enum)
        or is_named_tuple(kind)
        or (is_for_pydantic(kind) and not is_base_model)
    )


def is_for_pydantic(part: Any) -> bool:
    """Return True for a class, or a part of ``Annotated``, that has its meaning from pydantic."""
    kind = part if isinstance(part, type) else type(part)
    is_own = kind.__module__.startswith(("pydantic.", "pydantic_core", "annotated_types"))
    return is_own or hasattr(kind, "__get_pydantic_core_schema__")


def is_record(kind: Any) -> bool:
    """Return True for a model, a dataclass, a TypedDict or a named tuple."""
    is_class = isinstance(kind, type)
    return is_class and (has_fields(kind) or is_typeddict(kind) or is_named_tuple(kind))


def fields_of(hint: Any) -> dict[str, Any]:
    """Return the annotations of a record by name. For any other type, the dict is empty."""
    kind = kind_of(hint)
    if is_model(kind):
        if not kind.__pydantic_complete__:  # it names a class that was defined after it
            kind.model_rebuild(raise_errors=False)
        return {
            name: follow_aliases(field.rebuild_annotation())
            for name, field in kind.__pydantic_fields__.items()
        }
    if not is_record(kind):
        return {}
    filled = dict(zip(getattr(kind, "__parameters__", ()), get_args(hint), strict=False))
    hints = type_hints(kind, extras=True)
    return {name: _filled_in(one or Any, filled) for name, one in hints.items()}


def _filled_in(hint: Any, filled: dict[Any, Any]) -> Any:
    """Replace the type parameters in the annotation of a generic class's field."""
    if type(hint) is typing.TypeVar:
        return filled.get(hint, hint)
    parameters = getattr(hint, "__parameters__", ()) if filled and get_origin(hint) else ()
    return hint[tuple(filled.get(one, one) for one in parameters)] if parameters else hint


def parts_of(hints: Iterable[Any]) -> Iterator[Any]:
    """Yield these types, and all types inside them: items, choices and the fields of classes."""
    found, opened = [*hints], set()
    for hint in found:
        yield hint
        kind = kind_of(hint)
        found += () if kind is Literal else get_args(hint)[: 1 if kind is Annotated else None]
        if isinstance(kind, type | TypeAliasType) and kind not in opened:
            opened.add(kind)
            found += fields_of(kind).values() if isinstance(kind, type) else [follow_aliases(kind)]


def classes_in(hints: Iterable[Any]) -> list[type]:
    """Return the models and dataclasses in these types."""
    kinds = [kind_of(one) for part in parts_of(hints) for one in members_of(part)]
    return [one for one in kinds if isinstance(one, type) and has_fields(one)]


def is_root_model(hint: Any) -> bool:
    return getattr(hint, "__pydantic_root_model__", False) is True


def needs_conversion(hint: Any) -> bool:
    """Return True if a part of this type cannot be sent as it is, so that even a correct request
    needs pydantic."""
    return any(test_for(simplified(one)) is _never for one in parts_of([simplified(hint)]))


def test_for(hint: Any) -> Test:
    """Return a function that tells whether a plain value is of a simplified type as it is."""
    kind, items = kind_of(hint), get_args(hint)
    if hint is Any:
        return lambda _: True
    if types := scalar_types(hint):
        return lambda value: type(value) in types
    if kind is UnionType:
        tests = [*map(test_for, items)]
        return lambda value: any(test(value) for test in tests)
    if kind is Literal:
        return lambda value: any(type(value) is type(one) and value == one for one in items)
    if kind is list:
        has_items = _test_for_all(items[0] if items else Any)
        return lambda value: type(value) is list and has_items(value)
    if kind is dict:
        has_keys, has_values = map(_test_for_all, (*items, Any, Any)[:2])
        return lambda value: type(value) is dict and has_keys(value) and has_values(value.values())
    if is_typeddict(kind) or type(kind) is TypeAliasType:
        # Such a type may be inside itself, so make its test only when a value needs it.
        return lambda value: _test_for_definition(hint)(value)
    return _never


def _never(_: Any) -> bool:
    return False


def scalar_types(hint: Any) -> set[type]:
    """Return the types that a scalar or a union of scalars allows, and none for any other type."""
    members = get_args(hint) if kind_of(hint) is UnionType else [hint]
    are_scalars = all(type(one) is type and one in _SCALARS for one in members)
    return {kind for one in members for kind in _SCALARS[one]} if are_scalars else set()


def _test_for_all(hint: Any) -> Test:
    if hint is Any:
        return lambda _: True
    if types := scalar_types(hint):  # this needs no call in Python for each item
        return lambda values: types.issuperset(map(type, values))
    test = test_for(hint)
    return lambda values: all(map(test, values))


@cache
def _test_for_definition(hint: Any) -> Test:
    """Return the test for an alias, or for a TypedDict, which may have further keys."""
    if not is_typeddict(kind := kind_of(hint)):
        return test_for(simplified(follow_aliases(hint)))
    fields = fields_of(hint)
    tests = [(name, test_for(simplified(one))) for name, one in fields.items()]
    # ``__required_keys__`` misses a NotRequired in a quoted annotation.
    required = {
        n for n in kind.__required_keys__ if kind_of(fields.get(n)) is not typing.NotRequired
    }
    return lambda value: (
        type(value) is dict
        and required <= value.keys()
        and all(test(value[name]) for name, test in tests if name in value)
    )
