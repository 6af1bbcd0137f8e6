"""Pickle the functions and classes of a call by value, with the version of each global.

cloudpickle gives the functions of each pickle globals of their own. With an Executor they get those
of the worker's module instead. With joblib they keep their own, as with loky, and only get what the
initializer has stored.
"""

import sys
from abc import ABCMeta
from collections.abc import Iterator
from enum import Enum
from functools import reduce
from types import CodeType, FunctionType
from typing import Any

from balancer.executor import worker_globals
from balancer.executor.by_value import Reduced, ValuePickler
from balancer.executor.caller_globals import Offers
from balancer.executor.digests import digest
from balancer.executor.name_or_value import Sender
from balancer.executor.pickling import MAIN_NAMES, Deferred, has_name
from balancer.executor.shared_objects import parts_of
from balancer.executor.snapshots import data_of

_BASIC_GLOBALS = ("__package__", "__name__", "__path__", "__file__")


class CallPickler(ValuePickler):
    """A pickler for one call, or for the initializer."""

    def __init__(
        self, file: Any, take_buffer: Any, sender: Sender, offers: Offers | None, *, is_call: bool
    ) -> None:
        """``offers`` is None if workers keep nothing between calls."""
        super().__init__(file, take_buffer, sender)
        self._offers, self._has_own_globals = offers, is_call and sender.is_for_joblib
        self._namespaces: dict[str, Deferred] = {}

    def _reduce_function(self, function: Any, reduced: Reduced) -> Reduced:
        if self._offers is None or (module := self._offers.module_of(function)) is None:
            return reduced
        make, args, state, _, _, set_state = reduced
        variables = function.__globals__
        names = self._offers.deleted(module, variables, _names_in(function.__code__))
        names += state[1]["__globals__"]
        offers = self._offers.of_globals(module, variables, names, parts_of(function))
        state[1]["__globals__"] = {}
        namespace = self._namespace(module, variables)
        if not self._has_own_globals:
            args = args[0], Deferred(getattr, namespace, "owner"), *args[2:]
        fill = _fill_own_globals if self._has_own_globals else _fill_function
        return make, args, (set_state, state, namespace, offers), None, None, fill

    def _reduce_class(self, kind: Any, reduced: Reduced) -> Reduced:
        if "<locals>" in kind.__qualname__:
            return reduced
        make, args, (attributes, slots), _, _, set_state = reduced
        is_tracked = self._offers is not None and not issubclass(kind, Enum)
        names = [name for name in attributes if is_tracked and not name.startswith(("__", "_abc"))]
        tracked = {name: attributes.pop(name) for name in names}
        state = set_state, (attributes, slots), *self._offer_attributes(kind, tracked)
        return make, args, state, None, None, _fill_class

    def _reduce_imported_class(self, kind: type) -> Any:
        """Send a class of the script by name, with its data and that of its base classes."""
        if issubclass(kind, Enum):
            return NotImplemented
        data = {name: value for name, value in data_of(kind).items() if _travels(value, kind)}
        bases = [base for base in kind.__mro__[1:] if base.__module__ in MAIN_NAMES]
        state = None, list(filter(has_name, bases)), *self._offer_attributes(kind, data)
        return _find_class, (kind.__qualname__,), state, None, None, _fill_class

    def _offer_attributes(self, kind: type, attributes: dict[str, Any]) -> Reduced:
        if self._offers is None:
            return id(kind), {}, None, {}, True
        offers, of_script = self._offers.of_class(kind, attributes)
        script = self._namespace("__main__", self._offers.script)
        return id(kind), offers, script, of_script, self._has_own_globals

    def _namespace(self, module: str, variables: dict[str, Any]) -> Deferred:
        if module not in self._namespaces:
            basic = {name: variables[name] for name in _BASIC_GLOBALS if name in variables}
            self._namespaces[module] = Deferred(worker_globals.namespace_of, module, basic)
        return self._namespaces[module]


def _names_in(code: CodeType) -> Iterator[str]:
    yield from code.co_names
    for constant in code.co_consts:
        if isinstance(constant, CodeType):
            yield from _names_in(constant)


def _travels(value: Any, kind: type) -> bool:
    """Return True if an attribute of an imported class is sent. The objects that a library's
    metaclass keeps there are not: a copy of them would not be in its registries."""
    content = digest(value)
    is_own = type(kind) in (type, ABCMeta) or type(value).__module__ in MAIN_NAMES
    return content.is_complete and (content.is_plain or is_own)


# --- called while a call is unpickled -------------------------------------------------------------


def _find_class(qualified_name: str) -> Any:
    return reduce(getattr, qualified_name.split("."), sys.modules["__main__"])


def _fill_function(function: FunctionType, state: Reduced) -> None:
    set_state, own_state, namespace, offers = state
    set_state(function, own_state)
    worker_globals.receive(namespace, offers, function)


def _fill_own_globals(function: FunctionType, state: Reduced) -> None:
    set_state, own_state, namespace, offers = state
    set_state(function, own_state)
    for name in namespace.initial.keys() - offers.keys():  # the caller may lack these
        function.__globals__.setdefault(name, namespace.initial[name])
    function.__globals__.update(worker_globals.initial_values([(namespace, offers)], function))


def _fill_class(kind: type, state: Reduced) -> None:
    set_state, own_state, key, offers, script, of_script, has_own_globals = state
    if set_state:
        set_state(kind, own_state)
    namespace = worker_globals.namespace_of_class(kind, key)
    if not has_own_globals:
        worker_globals.receive(namespace, offers)
        worker_globals.receive(script, of_script)
    elif offers:
        values = worker_globals.initial_values([(namespace, offers), (script, of_script)])
        for name, value in values.items():
            setattr(kind, name, value)
