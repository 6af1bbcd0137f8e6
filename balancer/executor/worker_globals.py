"""Decide in a worker which globals of the caller a function that came by value gets.

It gets the caller's value, unless the worker has changed its own and the caller has not done so
since. The same holds for the attributes of a class that came by value. A value that the worker has
from the import of a module is replaced only for one call, because functions that come by name must
see it in every worker.
"""

import gc
import os
import sys
from collections.abc import Mapping
from contextlib import suppress
from math import inf
from types import FunctionType, ModuleType
from typing import Any

from balancer.executor.pickling import MAIN_NAMES, checksum

_CODE = (FunctionType, ModuleType, type)
_LOOKED_AT_MAX = 1000
_MISSING = object()
_HAS_LAZY_DICT = 1 << 4  # Py_TPFLAGS_MANAGED_DICT
_LIBRARIES = os.path.dirname(os.__file__), os.path.dirname(os.path.dirname(__file__)) + "/"


class _Variables:
    """The globals of a module, or the attributes of a class."""

    def __init__(self, values: Mapping[str, Any]) -> None:
        self.values: Any = values
        self.imported = {name: outline(value) for name, value in dict(values).items()}
        self.received: dict[str, tuple[int, int]] = {}
        """The id and the checksum of each value, taken before the call that it came with."""
        self._versions: dict[str, tuple[int, float]] = {}
        self.changed: set[str] = set()

    def takes(self, name: str, version: int, epoch: int) -> bool:
        """Return True if the caller's value replaces the worker's. The initializer has epoch 0, and
        precedes each change by the caller, also in a worker that starts late."""
        if (self, name) in _taken:
            return False
        is_changed = self.is_changed(name)
        # What was changed before any call brought the variable outlasts all epochs.
        seen = self._versions.get(name, (0, inf if is_changed else epoch))
        if epoch:
            self._versions[name] = max(version, seen[0]), max(epoch, seen[1])
        return not is_changed or (epoch > 0 and (version > seen[0] or epoch > seen[1]))

    def is_changed(self, name: str) -> bool:
        """Return True if the initializer or a call has set the variable or changed its content."""
        value = self.values.get(name, _MISSING)
        if value is _MISSING or name in self.changed:
            return value is not _MISSING
        if name in self.received:
            value_id, content = self.received[name]
            is_same = value_id == id(value) and content == checksum(value)
        else:
            is_same = self.imported.get(name) == outline(value)
        if not is_same:
            self.changed.add(name)
        return not is_same


_modules: dict[str, _Variables] = {}
classes: dict[type, _Variables] = {}
_seen_modules: set[str] = set()
_taken: dict[tuple[_Variables, str], Any] = {}
"""The variables that the current call has brought, each with the imported value that it hides."""


def before_call() -> None:
    """Record the variables of newly imported modules, and those that the call has brought."""
    if len(sys.modules) != len(_seen_modules):
        _record_new_modules()
    for variables, name in _taken:
        value = variables.values.get(name, _MISSING)
        variables.received[name] = id(value), checksum(value)
        variables.changed.discard(name)


def after_call() -> None:
    """Restore the imported values that the call has hidden and not changed."""
    while _taken:
        (variables, name), imported = _taken.popitem()
        if imported is not _MISSING and not variables.is_changed(name):
            variables.values[name] = imported
            del variables.received[name]


def _record_new_modules() -> None:
    """Libraries are left out. Their closures get copies of the caller's globals."""
    modules = sys.modules.copy()
    for name in modules.keys() - _seen_modules:
        values = vars(modules[name]) if type(modules[name]) is ModuleType else {}
        path = values.get("__file__") or ""
        is_own = path and "-packages/" not in path and not path.startswith(_LIBRARIES)
        if name == "__main__" or (is_own and name != "__mp_main__"):
            _modules[name] = _Variables(values)
    _seen_modules.clear()
    _seen_modules.update(modules)


def outline(value: Any) -> int:
    """Return a number that changes with the value and with the objects near it. Unlike ``checksum``
    this is quick and runs no code of the program, which may never send a function by value."""
    found, level = [], [value]
    for _ in range(4):
        found += [one if type(one) in (int, float) else id(one) for one in level]
        data = [one for one in level if not issubclass(type(one), _CODE)]
        for one in data:
            if type(one).__flags__ & _HAS_LAZY_DICT:  # creating it later would look like a change
                with suppress(Exception):
                    object.__getattribute__(one, "__dict__")
        level = gc.get_referents(*data)
        found.append(len(level))
        del level[_LOOKED_AT_MAX:]
        if not level:
            break
    if type(value).__name__ in ("ndarray", "bytearray", "array"):
        with suppress(TypeError, ValueError):
            memory = memoryview(value).cast("B")
            found.append(hash(memory[:: 1 + len(memory) // (100 * _LOOKED_AT_MAX)].tobytes()))
    return hash(tuple(found))


# --- called while a call is unpickled -------------------------------------------------------------


def globals_of(module: str, basic_globals: dict[str, Any]) -> Any:
    """Return the globals for a function of the caller's module."""
    return _variables_of(module, basic_globals).values


def _variables_of(module: str, basic_globals: dict[str, Any]) -> _Variables:
    if module in MAIN_NAMES:
        variables = _modules["__main__"]
        main = vars(sys.modules["__main__"])
        if variables.values is main and main["__name__"] == "__mp_main__":
            # multiprocessing has put a copy of the script's globals into the module.
            functions = (one for one in gc.get_objects() if type(one) is FunctionType)
            found = (one.__globals__ for one in functions if one.__module__ == "__mp_main__")
            variables.values = next((g for g in found if g["__name__"] == "__mp_main__"), {**main})
        return variables
    return _modules.get(module) or _modules.setdefault(module, _Variables(basic_globals))


def fill_function(function: FunctionType, state: tuple[Any, ...]) -> None:
    set_state, own_state, module, sent, versions, epoch, deleted = state
    set_state(function, own_state)
    variables = _variables_of(module, {})
    for name in variables.received.keys() & deleted:
        if not variables.is_changed(name):
            variables.values.pop(name, None)
    for name, value in sent.items():
        if variables.takes(name, versions[name], epoch):
            own = variables.values.get(name, _MISSING)
            is_imported = name in variables.imported and name not in variables.received
            is_imported = is_imported and not variables.is_changed(name)
            if not is_imported or checksum(own) != checksum(value):
                _taken[variables, name] = own if is_imported else _MISSING
                variables.values[name] = value


def fill_class(kind: type, state: tuple[Any, ...]) -> None:
    set_state, (sent, slots), versions, epoch = state
    variables = classes.get(kind) or classes.setdefault(kind, _Variables(vars(kind)))
    taken = {name: sent[name] for name in sent if variables.takes(name, versions[name], epoch)}
    _taken.update({(variables, name): _MISSING for name in taken})
    set_state(kind, (taken, slots))
