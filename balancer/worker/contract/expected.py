"""What one parameter takes, and how a value is made to fit it.

A value that already is what its annotation says is never touched, and needs no library. Any other
goes to pydantic, which converts or refuses it.
"""

from collections.abc import Callable, Mapping
from functools import cached_property
from inspect import Parameter
from typing import Any, get_args, get_origin

from balancer.errors.handler import BadRequest
from balancer.system.text.run_and_install_commands import how_to_install
from balancer.worker.contract.misfits import takes_and_got
from balancer.worker.contract.plain_types import (
    COLLECTIONS,
    fields_of,
    is_for_pydantic,
    is_record,
    is_root_model,
    kind_of,
    scalar_types,
    simplified,
    test_for,
)
from balancer.worker.loading.annotations import is_model
from balancer.worker.loading.type_hints import choices_of, has_own_reader
lazy from balancer.worker.contract.validation import value_converter


class Expected:
    """What a parameter, or a field of its class, takes."""

    def __init__(self, name: str, hint: Any = Any, default: Any = Parameter.empty) -> None:
        self.name = name
        self.written = hint
        self.hint = simplified(hint)
        """The type that a request must have. It is Any if the annotation says nothing."""
        self.default = default
        self.fits = test_for(self.hint)
        self._scalars = scalar_types(self.hint)  # this saves a call for most values
        self.choices = _choices_in(self.hint)
        """The members of the union except None, or else the type itself, without their rules."""
        self.kinds = [*map(kind_of, self.choices)]
        self.is_list = bool(self.kinds) and all(_is_a(one, COLLECTIONS) for one in self.kinds)

    @cached_property
    def classes(self) -> list[Any]:
        """The choices that are classes with named fields."""
        return [one for one in self.choices if is_record(kind_of(one))]

    @cached_property
    def takes_any_key(self) -> bool:
        """True if the annotation allows a map, and does not list its keys."""
        return has_own_reader(self.hint) or any(map(_takes_any_key, self.kinds))

    @cached_property
    def may_be_map(self) -> bool:
        return self.takes_any_key or bool(self.classes)

    @cached_property
    def fields(self) -> dict[str, Expected]:
        """The fields of the classes, by their names and aliases."""
        hints: dict[str, Any] = {}
        for one in self.classes:
            for name, hint in fields_of(one).items():
                hints |= dict.fromkeys([name, *_aliases_of(kind_of(one), name)], hint)
        return {name: Expected(name, hint) for name, hint in hints.items()}

    def field(self, name: str) -> Expected:
        """Return what a map takes under this key."""
        values = [get_args(one)[-1] for one in self.choices if _is_a(get_origin(one), Mapping)]
        return self.fields.get(name) or Expected(name, *values[:1])

    @cached_property
    def part(self) -> Expected:
        """What one part of a form takes. A list has a part for each item."""
        if not self.is_list:
            return self
        items = [item for one in self.choices for item in get_args(one) or [Any] if item is not ...]
        return Expected(self.name, items[0] if items.count(items[0]) == len(items) else Any)

    def converted(self, value: Any) -> Any:
        """Return the value as the annotated type, or raise BadRequest. The default always fits, as
        None does for ``limit: int = None``."""
        try:
            if type(value) in self._scalars or self.fits(value) or value is self.default:
                return value
        except RecursionError:
            raise BadRequest(f"{self.name}: the value is nested too deeply") from None
        return self.converter(value)

    @cached_property
    def converter(self) -> Callable[[Any], Any]:
        """Gives a value to pydantic. The first use imports it, which takes a quarter of a
        second."""
        try:
            return value_converter(self.name, self.hint)
        except ModuleNotFoundError:
            return self._refuse

    def _refuse(self, value: Any) -> Any:
        raise BadRequest(
            f"{takes_and_got(self.name, self.hint, value)}; send that type, or let the worker "
            f"convert values with the extra 'validate': {how_to_install('pydantic')}"
        )


def _choices_in(hint: Any) -> list[Any]:
    """Return the simplified choices of a type. A root model is sent as the type of its root,
    and pydantic's ``Json`` as a text."""
    if any(type(one).__name__ == "Json" for one in getattr(hint, "__metadata__", ())):
        return [str]
    choices = []
    for one in choices_of(hint):
        choices += choices_of(fields_of(one)["root"]) if is_root_model(one) else [one]
    return [*map(simplified, choices)]


def _is_a(kind: Any, bases: Any) -> bool:
    return isinstance(kind, type) and issubclass(kind, bases)


def _takes_any_key(kind: Any) -> bool:
    if is_record(kind):
        return is_model(kind) and kind.model_config.get("extra") == "allow"
    # A class that tells pydantic how to read it may read anything, unlike pydantic's own types.
    reads_itself = is_for_pydantic(kind) and not kind.__module__.startswith("pydantic")
    return kind is Any or _is_a(kind, Mapping) or (reads_itself and not _is_a(kind, (str, int)))


def _aliases_of(kind: type, name: str) -> list[str]:
    """Return the other keys under which pydantic looks for a field."""
    field = getattr(kind, "__pydantic_fields__", {}).get(name)
    alias = field and field.validation_alias
    choices = getattr(alias, "choices", [alias])
    return [getattr(one, "path", [one])[0] for one in choices if one]
