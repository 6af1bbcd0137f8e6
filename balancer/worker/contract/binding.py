"""Decide which parameter gets which part of a request.

A request is the first argument, except that a map which its annotation rules out goes by name, and
a function that needs several arguments takes them by name or position.
"""

from collections.abc import Callable, Collection
from inspect import Parameter, Signature
from typing import Any, get_args

from balancer.errors.handler import BadRequest
from balancer.system.text.advice import ADVICE_TO_UNPACK
from balancer.system.text.printable_text import quoted
from balancer.worker.contract.expected import Expected
from balancer.worker.contract.plain_types import kind_of, simplified
from balancer.worker.loading.annotations import names_of, resolve
from balancer.worker.loading.parameters import (
    Arguments,
    Parameters,
    ambiguity_check,
    fixed_keywords,
    is_behind_decorator,
    parameters_for_maps,
    signature_of,
    unpacked_parameters,
)
from balancer.worker.loading.type_hints import choices_of
from balancer.worker.task import unpack_option_of, validate_option_of

_ITEM = Parameter("request", Parameter.POSITIONAL_ONLY)
_ANYTHING = Expected("request")


class ByName(dict[str, Any]):
    """A map that is known to hold arguments by name, as the fields of a query do."""


class Binding:
    """The parameters of one function, as its callers see them. For a handler's ``batch()``, there
    is one without a name: an item of the list."""

    def __init__(self, call: Any, *, is_batch: bool) -> None:
        validate, unpack = validate_option_of(call), unpack_option_of(call)
        signature = signature_of(call, trusts_decorators=bool(validate or unpack)) or Signature()
        every = [*signature.parameters.values()]
        self.validates = bool(validate)
        # A decorator may convert the request. The annotations then describe what comes out of it.
        is_trusted = self.validates or not is_behind_decorator(call)
        self.checks = is_trusted and validate is not False
        """True if the values from outside Python must fit the annotations."""
        self.unpacked = None if is_batch else unpacked_parameters(call)
        """The parameters that a list fills by position. None if a list is one argument."""
        self.opened = None if is_batch else self.unpacked or parameters_for_maps(call)
        """The parameters that every map fills by name. None if a caller can set only the first."""
        self.is_whole = unpack is False
        """True if the user has said that a request is always the first argument."""
        hints = [_hint_of(one, call) if is_trusted or self.opened else Any for one in every]
        if is_batch:
            every, hints = [_ITEM], [_item_of(hints[0]) if hints else Any]
        self.expected = {
            one.name: Expected(one.name, hint, one.default)
            for one, hint in zip(every, hints, strict=True)
        }
        by_kind = {one.kind: self.expected[one.name] for one in every}
        self._more_items = by_kind.get(Parameter.VAR_POSITIONAL, _ANYTHING)
        self._other_names = by_kind.get(Parameter.VAR_KEYWORD, _ANYTHING)
        self._positional = [self.expected[p.name] for p in every if p.kind < p.VAR_POSITIONAL]
        self._named = {k: one for k, one in self.expected.items() if one is not self._more_items}
        self.first = [*self._positional, self._more_items][0]
        first = every[:1] if self._positional and not is_batch else []
        self.open = self.opened or Parameters(Signature(first))
        """The parameters that a caller can set by name."""
        named = Parameters(signature, fixed_keywords(call)).named
        self.private = set() if is_batch else named.keys() - self.open.named.keys()
        self._check_ambiguity = None if is_batch or self.opened else ambiguity_check(call)

    def expected_for(self, name: str) -> Expected:
        return self._named.get(name, self._other_names)

    def is_by_name(self, keys: Collection[Any]) -> bool:
        """Return True if a map with these keys holds the arguments by name."""
        first = self.first
        if self.opened or self.is_whole or not self.open.named:
            return self.opened is not None
        if not first.may_be_map:
            return True
        # A class rules out a map whose only key is the parameter's name, and is none of its fields.
        is_wrapped = len(keys) == 1 and first.name in keys
        return is_wrapped and not first.takes_any_key and first.name not in first.fields

    def arguments_from(self, request: Any) -> Arguments:
        """Return the arguments in a request, or raise BadRequest."""
        if not isinstance(request, dict):
            return self.unpacked.arguments_from(request) if self.unpacked else ([request], {})
        if not (self.opened or type(request) is ByName or self.is_by_name(request)):
            if self._check_ambiguity:
                self._check_ambiguity(request)
            return [request], {}
        if self.private:
            self.refuse_private(request)
        items, named = self.open.arguments_from(request)
        # A decorator that is not known to pass keywords on still gets its one argument by position.
        return (items, named) if self.opened else ([*items, *named.values()], {})

    def refuse_private(self, names: Collection[Any]) -> None:
        for name in sorted(one for one in self.private if one in names):
            problem = f"a caller cannot set {quoted(name)}, because the function takes one value"
            raise BadRequest(f"{problem}; {ADVICE_TO_UNPACK}")

    def each(self, read: Callable[[Expected, Any], Any], arguments: Arguments) -> Arguments:
        """Replace each argument by what ``read`` makes of it for its parameter."""
        items, named = arguments
        positional = self._positional
        for place, value in enumerate(items):
            items[place] = read(
                positional[place] if place < len(positional) else self._more_items, value
            )
        for name, value in named.items():
            named[name] = read(self._named.get(name, self._other_names), value)
        return arguments


def _hint_of(parameter: Parameter, call: Any) -> Any:
    if parameter.annotation is parameter.empty:
        return parameter.empty
    return resolve(parameter.annotation, names_of(call), extras=True) or Any


def _item_of(hint: Any) -> Any:
    lists = [one for one in map(simplified, choices_of(hint)) if kind_of(one) is list]
    return get_args(lists[0])[0] if lists and get_args(lists[0]) else Any
