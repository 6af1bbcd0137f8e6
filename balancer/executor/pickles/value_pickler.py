"""Pickle functions and classes by value, with cloudpickle: lambdas, and those of a notebook.

The *caller* is the program that uses the Executor. loky is the process pool that joblib uses by
default.
"""

import sys
from functools import lru_cache, partial
from operator import call
from types import FunctionType, SimpleNamespace
from typing import Any, ForwardRef, TypeAliasType, TypeVar

import cloudpickle

from balancer.executor.pickles import pickling, worker_globals
from balancer.executor.pickles.pickling import (
    DEFINITIONS,
    CachedFunction,
    Deferred,
    has_name,
)
from balancer.executor.pickles.used_globals import run_lazy_imports
from balancer.system.own_modules import MAIN_NAMES

Reduced = tuple[Any, ...]
_UNDEFINED = NameError, AttributeError, ImportError
"""What an annotation raises if it has a name or a submodule that is imported only under
``TYPE_CHECKING``, or a lazy import that fails."""


class ValuePickler(cloudpickle.Pickler):  # type: ignore[misc]
    """A cloudpickle pickler that sends by value only what the other process cannot import.

    Workers use this class for results. Calls are pickled with its subclass ``CallPickler``, which
    overrides ``_reduce_function`` and ``_reduce_class``.
    """

    references: Any = None

    def __init__(self, file: Any, take_buffer: Any, sender: Any) -> None:
        """Create the pickler. ``sender`` is a ``Sender`` (``name_or_value.py``). It provides the
        reducers, and tells which functions and classes the other process can import."""
        self.dispatch_table = sender.dispatch_table(cloudpickle.Pickler.dispatch_table)
        super().__init__(file, pickling.PROTOCOL, take_buffer)
        self._sender = sender
        self._aliases: set[Any] = set()
        """The ``type`` aliases whose pickling by value has begun."""

    def reducer_override(self, value: Any) -> Any:
        if self.references and (reduced := self.references.reduce(value, self.dispatch_table)):
            return reduced
        if type(value) is TypeAliasType:
            return self._reduce_alias(value)
        if type(value) is ForwardRef and getattr(value, "__globals__", None):
            # The type of a dataclass's field may be such an undefined name. It refers to all
            # globals of its module, which must not be sent with it.
            return ForwardRef, (value.__forward_arg__,)
        if type(value) is TypeVar:
            try:
                _ = value.__bound__, value.__constraints__  # those of ``[T: X]`` are evaluated now
            except _UNDEFINED:
                return TypeVar, (value.__name__,)
        if not issubclass(type(value), DEFINITIONS):
            return pickling.reduce_object(value, self.dispatch_table)
        is_of_main, is_cached = value.__module__ in MAIN_NAMES, type(value) is CachedFunction
        is_known = self._sender.is_known(value) if is_of_main else is_cached
        if is_known and has_name(value):
            return NotImplemented
        if is_cached:
            decorator = Deferred(lru_cache, *value.cache_parameters().values())
            return call, (decorator, value.__wrapped__)
        try:
            reduced = super().reducer_override(value)
        except _UNDEFINED:
            if not isinstance(value, FunctionType):
                raise
            reduced = super().reducer_override(_without_annotations(value))
        if reduced is NotImplemented or len(reduced) < 6:
            return reduced
        if not isinstance(value, FunctionType):
            return self._reduce_class(value, reduced)
        return self._reduce_function(value, reduced)

    def _dynamic_function_reduce(self, function: FunctionType) -> Any:
        """cloudpickle calls this for a function that goes by value. It has the other process import
        only those submodules that are loaded here."""
        run_lazy_imports(function)
        return super()._dynamic_function_reduce(function)

    def _reduce_alias(self, alias: Any) -> Any:
        """Return how to pickle the alias of a statement ``type X = ...``.

        cloudpickle pickles an alias only by its name. That fails if the other process cannot import
        the alias, so it is then pickled by value. An alias that contains itself cannot be built
        from its value: it comes here a second time, and is then pickled by its name.
        """
        module, name = alias.__module__, alias.__name__
        definition = SimpleNamespace(__qualname__=name)
        is_known = module not in MAIN_NAMES or self._sender.is_known(definition)
        is_importable = is_known and getattr(sys.modules.get(module), name, None) is alias
        if not is_importable and alias not in self._aliases:
            self._aliases.add(alias)
            make = partial(alias.__class__, type_params=alias.__type_params__)
            try:
                return make, (name, alias.__value__)
            except _UNDEFINED:
                return make, (name, Any)
        return NotImplemented

    def _reduce_function(self, function: Any, reduced: Reduced) -> Reduced:
        return reduced

    def _reduce_class(self, kind: Any, reduced: Reduced) -> Reduced:
        """Return how to pickle a class by value, given cloudpickle's way in ``reduced``.

        If a worker sends back a class that came from the caller, leave out its methods. The copies
        would replace the caller's own methods, and would not see the caller's globals.
        """
        return reduced[:2] if kind in worker_globals.classes else reduced


def _without_annotations(function: FunctionType) -> FunctionType:
    """Return a copy of a function whose annotations cloudpickle cannot evaluate."""
    copy = FunctionType(function.__code__, function.__globals__, closure=function.__closure__)
    for name in ("name", "qualname", "module", "doc", "defaults", "kwdefaults", "dict"):
        setattr(copy, f"__{name}__", getattr(function, f"__{name}__"))
    return copy
