"""Leave a result only the fields that the function's return annotation declares.

The result is not validated, because that would run its validators a second time: 200 cents would
become 20,000.
"""

from collections.abc import Awaitable, Callable, Coroutine, Mapping, ValuesView
from contextlib import suppress
from dataclasses import fields
from functools import cached_property
from types import UnionType
from typing import Annotated, Any, get_args, is_typeddict

from balancer.protocol.values.classes import has_fields, row_with_encoder
from balancer.protocol.values.registry import is_named_tuple
from balancer.protocol.values.writer import PlainWriter
from balancer.worker.contract.plain_types import (
    COLLECTIONS,
    classes_in,
    fields_of,
    is_root_model,
    kind_of,
)
from balancer.worker.loading.annotations import is_model, names_of, read_signature, resolve
from balancer.worker.loading.type_hints import members_of


def result_filter(call: Any, *, has_items: bool) -> Callable[[Any], Any] | None:
    """Return a function that returns a result without its undeclared fields, or None if the return
    annotation names no model and no dataclass. With ``has_items``, the annotation describes a list
    or a generator of results."""
    hint = None
    with suppress(ValueError, TypeError):  # a function that is written in C may have no signature
        hint = resolve(read_signature(call).return_annotation, names_of(call), extras=True)
    declared = _Declarations().of(hint)
    declared = declared.item if has_items and declared.item.members else declared
    return declared.cut if declared.has_classes else None


class _Declarations:
    """Keeps one ``_Declared`` for each annotation, because a class may be inside itself."""

    def __init__(self) -> None:
        self._known: list[tuple[tuple[Any, ...], _Declared]] = []  # a type may be unhashable

    def of(self, *hints: Any) -> _Declared:
        for known, declared in self._known:
            if known == hints:
                return declared
        declared = _Declared([member for hint in hints for member in _members_of(hint)], self)
        self._known.append((hints, declared))
        return declared


class _Declared:
    """What the members of a union declare about a result, or about a part of one."""

    def __init__(self, members: list[Any], declarations: _Declarations) -> None:
        self._by_kind = {kind_of(one): one for one in members if isinstance(kind_of(one), type)}
        self.members, self._declarations = members, declarations
        self.has_classes = Any not in members and any(map(_limits_fields, classes_in(members)))
        self._cutters: dict[type, Callable[[Any], Any] | None] = {}

    def cut(self, value: Any) -> Any:
        """Return the value, or a copy without the fields that are not declared."""
        if (cls := type(value)) not in self._cutters:
            self._cutters[cls] = self._cutter_for(cls) if self.has_classes else None
        cutter = self._cutters[cls]
        return value if cutter is None else cutter(value)

    @cached_property
    def item(self) -> _Declared:
        """What is declared about the items of a collection or a generator."""
        return self._declarations.of(*[item for one in self.members for item in _items_of(one)])

    def _cutter_for(self, cls: type) -> Callable[[Any], Any] | None:
        base = next((one for one in cls.__mro__ if one in self._by_kind and has_fields(one)), None)
        if base is not None:
            # pydantic dumps the fields of a model by their annotations.
            if not _limits_fields(base) or (base is cls and is_model(cls)):
                return None
            keys = _Fields([self._by_kind[base]], cls, self._declarations)
            return None if base is cls and not keys.have_classes else keys.cut
        # Any other object with keys may stand for a declared class, as the row of a database does.
        classes = [one for kind, one in self._by_kind.items() if _limits_fields(kind)]
        is_row = is_named_tuple(cls) and classes and cls not in self._by_kind
        if is_row or issubclass(cls, Mapping) or has_fields(cls):
            maps = [one for one in self.members if _is_map(kind_of(one))]
            return _Fields([*classes, *maps], cls, self._declarations).cut
        return self._cut_items if issubclass(cls, (*COLLECTIONS, ValuesView)) else None

    def _cut_items(self, items: Any) -> Any:
        places = self._by_length.get(len(items))
        if places is not None and (isinstance(items, tuple) or not self.item.members):
            return [place.cut(one) for place, one in zip(places, items, strict=True)]
        # Objects that are returned in a list in place of one are no reason to send their secrets.
        item = self.item if self.item.members else self
        return [*map(item.cut, items)] if item.has_classes else items

    @cached_property
    def _by_length(self) -> dict[int, list[_Declared]]:
        """What is declared about each place of a tuple, by the tuple's length."""
        tuples = [_places_of(one) for one in self.members]
        return {
            len(one): [
                self._declarations.of(*place)
                for place in zip(*[same for same in tuples if len(same) == len(one)], strict=True)
            ]
            for one in tuples
            if one
        }


class _Fields:
    """The keys that an object of the class ``cls`` may have if it stands for one of ``hints``."""

    def __init__(self, hints: list[Any], cls: type, declarations: _Declarations) -> None:
        found: dict[str, list[Any]] = {}
        for hint in hints:
            for key, one in _keys_of(hint).items():
                found.setdefault(key, []).append(one)
        self._by_key = {key: declarations.of(*some) for key, some in found.items()}
        self.have_classes = any(one.has_classes for one in self._by_key.values())
        kinds = [*map(kind_of, hints)]
        self._other: _Declared | None = None
        """What is declared about any other key, if such a key is allowed."""
        if not hints or any(_allows_other_keys(one, cls) for one in kinds):
            self._other = declarations.of(*[item for one in hints for item in get_args(one)[1:2]])
        self._added = _keys_of(cls).keys() - found.keys() if any(map(has_fields, kinds)) else set()
        """The fields that the object's class adds. Even a model that allows extra keys hides
        them."""

    def cut(self, value: Any) -> Any:
        if type(value) is not dict:
            value = value._asdict() if is_named_tuple(type(value)) else PlainWriter().convert(value)
        # What has none of the keys, such as an error, does not stand for the class.
        if type(value) is not dict or (not self._other and self._by_key.keys().isdisjoint(value)):
            return value
        return {
            key: declared.cut(one) if declared.has_classes else one
            for key, one in value.items()
            if (declared := self._by_key.get(key, self._other)) and key not in self._added
        }


def _members_of(hint: Any) -> list[Any]:
    """Return the members of a union. One that asks pydantic for all its fields becomes Any."""
    if kind_of(hint) is UnionType:
        return [member for one in get_args(hint) for member in _members_of(one)]
    if kind_of(hint) in (Awaitable, Coroutine) and get_args(hint):
        return _members_of(get_args(hint)[-1])
    if is_root_model(hint):
        return [hint, *_members_of(fields_of(hint)["root"])]
    if kind_of(hint) is not Annotated:
        return members_of(hint)
    inner, *rules = get_args(hint)
    is_whole = any(type(one).__name__ == "SerializeAsAny" for one in rules)
    return [Any] if is_whole else _members_of(inner)


def _limits_fields(kind: Any) -> bool:
    """Return True for a model or a dataclass that has fields. A base class without any stands for
    its subclasses."""
    if not has_fields(kind) or row_with_encoder(kind) or is_root_model(kind):
        return False
    return bool(_keys_of(kind))


def _keys_of(hint: Any) -> dict[str, Any]:
    """Return the annotation of each key that the plain form of a class may have."""
    kind, hints = kind_of(hint), fields_of(hint)
    if not is_model(kind):
        return (
            {one.name: hints.get(one.name) for one in fields(kind)} if has_fields(kind) else hints
        )
    keys: dict[str, Any] = {}
    for name, field in kind.model_fields.items():
        if not field.exclude:
            aliases = [field.validation_alias, field.serialization_alias]
            keys |= {key: hints[name] for key in [name, *aliases] if isinstance(key, str)}
    for name, field in kind.model_computed_fields.items():
        keys |= dict.fromkeys([name, field.alias or name], field.return_type)
    return keys


def _items_of(hint: Any) -> list[Any]:
    """Return the types of the items if this is the type of a generator, or of a collection
    whose items are alike."""
    kind = kind_of(hint)
    if not isinstance(kind, type) or _is_map(kind) or has_fields(kind) or _places_of(hint):
        return []
    return [*get_args(hint)[:1]] or [Any] * issubclass(kind, COLLECTIONS)


def _places_of(hint: Any) -> list[Any]:
    """Return the types of the items if this is the type of a tuple with a fixed length."""
    if kind_of(hint) is tuple:
        return [] if ... in get_args(hint) else [*get_args(hint)]
    is_named = isinstance(kind := kind_of(hint), type) and is_named_tuple(kind)
    return [*fields_of(hint).values()] if is_named else []


def _is_map(kind: Any) -> bool:
    is_mapping = isinstance(kind, type) and issubclass(kind, Mapping)
    return (is_mapping and not has_fields(kind)) or is_typeddict(kind)


def _allows_other_keys(kind: Any, cls: type) -> bool:
    """Return True for a map, for a model that allows extra keys, and for one whose own serializer
    has made the keys of an object of the class ``cls``."""
    if not is_model(kind):
        return _is_map(kind)
    is_serialized = issubclass(cls, kind) and bool(kind.__pydantic_decorators__.model_serializers)
    return is_serialized or kind.model_config.get("extra") == "allow"
