"""Pickle functions and classes by value, with cloudpickle: lambdas, and those of a notebook.

cloudpickle gives the functions of each pickle globals of their own. Here they get those of the
worker's module, and ``worker_globals.py`` decides which of the caller's values it takes.
"""

import sys
from contextlib import suppress
from enum import Enum
from functools import lru_cache, reduce
from multiprocessing.reduction import ForkingPickler
from operator import call
from types import FunctionType
from typing import Any

import cloudpickle

from balancer.executor import pickling, worker_globals
from balancer.executor.pickling import DEFINITIONS, MAIN_NAMES, CachedFunction, Deferred


class ValuePickler(cloudpickle.Pickler):  # type: ignore[misc]
    """A cloudpickle pickler that sends by value only what the other process cannot import."""

    def __init__(self, file: Any, take_buffer: Any, sender: Any, epoch: int | None) -> None:
        reducers = {**ForkingPickler(file).dispatch_table, **cloudpickle.Pickler.dispatch_table}
        self.dispatch_table = {**reducers, **sender.reducers}
        super().__init__(file, pickling.PROTOCOL, take_buffer)
        self._sender, self._epoch = sender, epoch

    def reducer_override(self, value: Any) -> Any:
        if not issubclass(type(value), DEFINITIONS):
            return pickling.reduce_exception(value, self.dispatch_table)
        is_of_main, is_cached = value.__module__ in MAIN_NAMES, type(value) is CachedFunction
        is_known = self._sender.is_known(value) if is_of_main else is_cached
        if is_known and _has_name(value):
            return NotImplemented
        if is_cached:
            decorator = Deferred(lru_cache, *value.cache_parameters().values())
            return call, (decorator, value.__wrapped__)
        reduced = super().reducer_override(value)
        if reduced is NotImplemented or len(reduced) < 6:
            return reduced
        if self._epoch is not None:
            return self._with_versions(value, reduced)
        # A class of the caller returns without its attributes, which would replace the caller's.
        return reduced[:2] if value in worker_globals.classes else reduced

    def _with_versions(self, value: Any, reduced: tuple[Any, ...]) -> tuple[Any, ...]:
        make, args, state, _, _, set_state = reduced
        if not isinstance(value, FunctionType):
            if "<locals>" in value.__qualname__:
                return reduced
            state = set_state, state, self._sender.versions_of(id(value), state[0]), self._epoch
            return make, args, state, None, None, worker_globals.fill_class
        module = value.__globals__.get("__name__", "")
        of_module = getattr(sys.modules.get(module), "__dict__", None)
        if module not in MAIN_NAMES and value.__globals__ is not of_module:
            return reduced  # exec() has created it
        code, basic_globals, *others = args
        args = code, Deferred(worker_globals.globals_of, module, basic_globals), *others
        sent, state[1]["__globals__"] = state[1]["__globals__"], {}
        versions = self._sender.versions_of(module, sent)
        deleted = [name for name in versions if name not in value.__globals__]
        of_classes = {name: _data_of(one) for name, one in sent.items() if self._is_imported(one)}
        state = set_state, state, module, sent, versions, self._epoch, deleted, of_classes
        return make, args, state, None, None, worker_globals.fill_function

    def _is_imported(self, value: Any) -> bool:
        """Return True for a class of the user's script that the other process imports by name."""
        is_of_main = isinstance(value, type) and value.__module__ in MAIN_NAMES
        return is_of_main and self._sender.is_known(value) and not issubclass(value, Enum)


def _data_of(kind: type) -> dict[str, Any]:
    public = {name: value for name, value in vars(kind).items() if not name.startswith("_")}
    return {name: value for name, value in public.items() if not hasattr(type(value), "__get__")}


def _has_name(definition: Any) -> bool:
    with suppress(KeyError, AttributeError):
        module = sys.modules[definition.__module__]
        return reduce(getattr, definition.__qualname__.split("."), module) is definition
    return False
