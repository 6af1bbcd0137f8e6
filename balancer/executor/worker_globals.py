"""Keep a worker's globals in step with the caller's, for functions that are pickled by value.

Such a function sees the caller's value, unless the worker has changed its own and the caller has
not done so since. The same holds for the attributes of a class that came by value. A value that the
worker has from the import of a module is replaced only for one call, because functions that come by
name must see it in every worker.
"""

import gc
import os
import sys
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
    """Tracks changes to one namespace in a worker: of a module, class or object, or a dict."""

    def __init__(self, owner: Any, *, has_inner: bool = False) -> None:
        self.owner, self.values = owner, _variables_in(owner)
        self.imported = {name: fingerprint(value) for name, value in dict(self.values).items()}
        found = dict(self.values).items() if has_inner else ()
        small = {name: one for name, one in found if len(_variables_in(one)) <= _LOOKED_AT_MAX}
        self.inner = {name: _Variables(one) for name, one in small.items()}
        """A tracker for the attributes or items of each global of the script. Caller and worker may
        change different ones."""
        self.received: dict[str, tuple[int, int]] = {}
        """The id and checksum of each value from the caller, to detect later changes."""
        self._versions: dict[str, tuple[int, float]] = {}
        self.changed: set[str] = set()

    def takes(self, name: str, version: int, epoch: int) -> bool:
        """Return True if the caller's value of a variable should replace the worker's: the worker
        has not changed it, or the caller's ``version`` or ``epoch`` counter has grown since. The
        initializer has epoch 0: it precedes each change by the caller, also in a late worker."""
        if (self, name) in _taken:
            return False
        is_changed = self.is_changed(name)
        # What was changed before any call brought the variable outlasts all epochs.
        seen = self._versions.get(name, (0, inf if is_changed else epoch))
        if epoch:
            self._versions[name] = max(version, seen[0]), max(epoch, seen[1])
        return not is_changed or (epoch > 0 and (version > seen[0] or epoch > seen[1]))

    def offer(self, name: str, value: Any, *, is_lent: bool = False) -> None:
        """Set a worker's variable to the value sent with a call. The old value is restored after
        the call if it came from an import, or if ``is_lent`` is set."""
        own = self.values.get(name, _MISSING)
        is_imported = name in self.imported and name not in self.received
        is_imported = is_imported and not self.is_changed(name)
        _taken[self, name] = (own,) if is_imported or is_lent else ()
        if not is_imported or checksum(own) != checksum(value):
            self.put(name, value)

    def put(self, name: str, value: Any) -> None:
        if isinstance(self.owner, type):
            delattr(self.owner, name) if value is _MISSING else setattr(self.owner, name, value)
        elif value is _MISSING:
            self.values.pop(name, None)
        else:
            self.values[name] = value

    def is_changed(self, name: str) -> bool:
        """Return True if the initializer or a call has set the variable or changed its content."""
        value = self.values.get(name, _MISSING)
        if value is _MISSING or name in self.changed:
            return value is not _MISSING
        if name in self.received:
            value_id, content = self.received[name]
            is_same = value_id == id(value) and content == checksum(value)
        else:
            is_same = self.imported.get(name) == fingerprint(value)
        if not is_same:
            self.changed.add(name)
        return not is_same


_modules: dict[str, _Variables] = {}
classes: dict[type, _Variables] = {}
_seen_modules: set[str] = set()
_taken: dict[tuple[_Variables, str], tuple[Any, ...]] = {}
"""The variables that the current call has replaced, each with the value to restore, if any."""


def before_call() -> None:
    """Record a worker's globals before a call runs, to detect later which ones it has changed."""
    if len(sys.modules) != len(_seen_modules):
        _record_new_modules()
    for variables, name in _taken:
        value = variables.values.get(name, _MISSING)
        variables.received[name] = id(value), checksum(value)
        variables.changed.discard(name)


def after_call(*, restores: bool = True) -> None:
    """Restore the worker's globals that were replaced for the call, unless it changed them."""
    while _taken:
        (variables, name), hidden = _taken.popitem()
        if restores and hidden and not variables.is_changed(name):
            variables.put(name, hidden[0])
            variables.received.pop(name, None)


def _record_new_modules() -> None:
    """Begin to track the globals of the user's newly imported modules. Libraries are left out:
    their closures get copies of the caller's globals."""
    modules = sys.modules.copy()
    for name in modules.keys() - _seen_modules:
        values = vars(modules[name]) if type(modules[name]) is ModuleType else {}
        path = values.get("__file__") or ""
        is_own = path and "-packages/" not in path and not path.startswith(_LIBRARIES)
        if name == "__main__" or (is_own and name != "__mp_main__"):
            _modules[name] = _Variables(values, has_inner=name == "__main__")
    _seen_modules.clear()
    _seen_modules.update(modules)


def _variables_in(owner: Any) -> Any:
    if type(owner) is dict:
        return owner
    if issubclass(type(owner), type) or type(owner).__flags__ & _HAS_LAZY_DICT:
        with suppress(Exception):
            return object.__getattribute__(owner, "__dict__")
    return {}


def fingerprint(value: Any) -> int:
    """Return a cheap hash of a value and of the objects near it, to detect changes. Unlike
    ``checksum`` it runs no code of the program, which may never send a function by value."""
    found, level = [], [value]
    for _ in range(4):
        found += [one if type(one) in (int, float) else id(one) for one in level]
        data = [one for one in level if not issubclass(type(one), _CODE)]
        for one in data:
            _variables_in(one)  # an object that got its dict later would look changed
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
    """Return the worker's globals for an unpickled function from this module of the caller."""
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
    set_state, own_state, module, sent, versions, epoch, deleted, of_classes = state
    set_state(function, own_state)
    variables = _variables_of(module, {})
    for name in variables.received.keys() & deleted:
        if not variables.is_changed(name):
            variables.put(name, _MISSING)
    for name, value in sent.items():
        inner = variables.inner.get(name)
        is_taken = variables.takes(name, versions[name], epoch)
        if is_taken:
            variables.offer(name, value)
        is_kept = inner and inner.owner is variables.values.get(name)
        if inner and is_kept and (name in of_classes or not (is_taken or isinstance(value, type))):
            for key, item in dict(of_classes.get(name, _variables_in(value))).items():
                is_removed = key in inner.imported and key not in inner.values
                if not is_removed and inner.takes(key, 0, 0):
                    inner.offer(key, item, is_lent=True)


def fill_class(kind: type, state: tuple[Any, ...]) -> None:
    set_state, (sent, slots), versions, epoch = state
    variables = classes.get(kind) or classes.setdefault(kind, _Variables(kind))
    taken = {name: sent[name] for name in sent if variables.takes(name, versions[name], epoch)}
    _taken.update({(variables, name): () for name in taken})
    set_state(kind, (taken, slots))
