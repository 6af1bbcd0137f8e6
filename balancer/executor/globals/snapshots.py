"""Snapshots of globals. An Executor and its workers take them to learn who has changed what.

A snapshot consists of *digests*, which are hashes of a value's content. A *quick* digest may cover
only a part of a large value; a *full* digest covers all that pickle would send.
"""

import os
import sys
import types
from collections.abc import Iterator
from enum import Enum
from types import FunctionType, ModuleType, SimpleNamespace
from typing import Any, NamedTuple

from balancer.executor.globals.digests import ATOMS, Digest, attributes_of, digest, is_standard
from balancer.executor.pickling import MAIN_NAMES

ITEMS_MAX = 1000
"""The most items or attributes that are compared one by one."""
SET_BY_IMPORT = ("__builtins__", "__loader__", "__spec__")
"""The globals that ``take_all`` leaves out. The import system sets them in every module, and
hashing them could be slow, because they may refer to many objects. For example, pytest's loader
refers to all collected tests."""
_KEYS = (*ATOMS, tuple, Enum)
_OWN_STATE = ("__reduce__", "__reduce_ex__", "__getstate__", "__setstate__", "__getattribute__")
_PACKAGE = os.path.dirname(os.path.dirname(os.path.dirname(__file__)))
_LIBRARIES = os.path.dirname(os.__file__), _PACKAGE + "/"


class Missing:
    """Stands for the value of a variable that does not exist."""


class Snapshot(NamedTuple):
    """The identity and the content hashes of a value at one moment. A snapshot has no reference to
    the value, and so does not keep it alive."""

    identity: int
    """The id of the value. It is 0 where only the content counts, as for a number."""
    quick: Digest
    full: Digest | None
    """The digest of the whole value. It is None if only an incomplete quick digest was taken; a
    change may then go unseen."""
    items: "dict[Any, Snapshot] | None" = None
    """A snapshot of each item or attribute, or None if these are not tracked one by one."""

    def differs_from(self, value: Any) -> bool:
        """Return True if the value is seen to have another content than this snapshot."""
        if self.full is None or self.quick.is_complete:
            return digest(value, is_quick=True) != self.quick
        return digest(value) != self.full


MISSING = Snapshot(0, digest(Missing), digest(Missing))


def take(value: Any, *, is_quick: bool, by_item: bool, earlier: Snapshot = MISSING) -> Snapshot:
    """Take a snapshot of a value. With ``by_item``, also take one of each item or attribute, if
    there are at most ITEMS_MAX and their keys are simple values. If ``earlier`` shows the same
    content, reuse its snapshots of the items."""
    if value is Missing:
        return MISSING
    quick = digest(value, is_quick=True)
    full = quick if quick.is_complete else None if is_quick else digest(value)
    identity = 0 if type(value) in (*ATOMS, tuple, frozenset) else id(value)
    if not by_item or (items := items_of(value)) is None or len(items) > ITEMS_MAX:
        return Snapshot(identity, quick, full)
    if full is not None and full == earlier.full and earlier.items is not None:
        return Snapshot(identity, quick, full, earlier.items)
    if not all(issubclass(type(key), _KEYS) for key in list(items)):
        return Snapshot(identity, quick, full)
    taken = {key: take(item, is_quick=is_quick, by_item=False) for key, item in list(items.items())}
    by_content = {key: one._replace(identity=0) for key, one in taken.items()}
    return Snapshot(identity, quick, full, by_content)


def take_all(variables: Any, *, by_item: bool) -> dict[str, Snapshot]:
    """Take a quick snapshot of each variable of a module or class."""
    found = [pair for pair in list(variables.items()) if pair[0] not in SET_BY_IMPORT]
    return {name: take(value, is_quick=True, by_item=by_item) for name, value in found}


def items_of(value: Any) -> dict[Any, Any] | None:
    """Return the items of a value as a dict: the value itself if it is a dict of the standard
    library, or the attributes of an object that has no other state. Otherwise return None."""
    kind = type(value)
    if issubclass(kind, dict):
        return value if is_standard(kind) else None
    is_simple = kind is SimpleNamespace or (
        kind.__dictoffset__
        and kind.__basicsize__ <= Missing.__basicsize__
        and not any(name in vars(base) for base in kind.__mro__[:-1] for name in _OWN_STATE)
        and not any(vars(base).get("__slots__") for base in kind.__mro__)
    )
    return attributes_of(value) if is_simple else None


def data_of(kind: type) -> dict[str, Any]:
    """Return the data attributes of a class: all except the methods defined in a class body, other
    descriptors such as properties, and names that begin with two underscores."""

    def is_data(value: Any) -> bool:
        if type(value) is FunctionType:
            return "." not in value.__qualname__
        return not hasattr(type(value), "__get__")

    found = list(vars(kind).items())
    return {name: value for name, value in found if not name.startswith("__") and is_data(value)}


def lazy_imports(variables: Any) -> list[str]:
    """Return the names of the lazy imports that nothing has used yet."""
    if sys.version_info >= (3, 15):
        return [name for name, one in list(variables.items()) if type(one) is types.LazyImportType]
    return []


def own_modules(names: Any) -> Iterator[tuple[str, dict[str, Any]]]:
    """Yield the name and the globals of each module in ``names`` that is the user's own code. Skip
    the standard library, installed packages and this package."""
    for name in names:
        module = sys.modules.get(name)
        variables = vars(module) if type(module) is ModuleType else {}
        path = variables.get("__file__") or ""
        is_own = path and "-packages/" not in path and not path.startswith(_LIBRARIES)
        if name == "__main__" or (is_own and name != "__mp_main__"):
            yield name, variables


def script_classes(variables: Any, prefix: str = "") -> Iterator[type]:
    """Yield the classes that a script defines in these variables, and their nested classes."""
    for name, value in list(variables.items()):
        is_class = issubclass(type(value), type)
        if is_class and value.__module__ in MAIN_NAMES and value.__qualname__ == f"{prefix}{name}":
            yield value
            yield from script_classes(vars(value), f"{value.__qualname__}.")
