"""The digest of a variable that a map's function uses.

Unlike an input, a variable always has a digest: a part that cannot be pickled, such as a lock,
counts by its type. Functions and classes count by their names, and the fingerprint follows them.
"""

import copyreg
import os
import re
import sys
from argparse import Namespace
from collections.abc import Callable, Container
from contextlib import suppress
from datetime import date, timedelta
from enum import Enum
from functools import cache, cached_property, partial
from inspect import getattr_static
from types import FunctionType, MappingProxyType, ModuleType, SimpleNamespace
from typing import Any

from balancer.maps.journal.digests import (
    PLAIN,
    PROTOCOL,
    ValuePickler,
    digest_of,
    is_importable,
    name_of,
)
from balancer.maps.journal.source_text import is_users
from balancer.system.own_modules import variables_of
from balancer.system.used_names import variables_in

_MODULES_OF_DATA = {
    *("array", "builtins", "collections", "datetime", "decimal", "fractions", "functools"),
    *("ipaddress", "operator", "pathlib", "re", "uuid", "zoneinfo"),
}
_CHANNEL = re.compile(r"multiprocessing\..*(Connection|Queue|Acquirer|Event)")
"""The classes of pipes, and of a manager's queues and locks. Their pickles are only addresses."""


class Variables:
    """Makes the digests of one fingerprint."""

    def __init__(self, meet: Callable[[Any, bool], None]) -> None:
        """``meet`` gets each function, class and module in a value, and whether that is sent."""
        self.meet = meet
        self._digests: dict[tuple[int, bool, bool], tuple[str, Any]] = {}
        self.name_of: Callable[[Any], str] = cache(name_of)
        self.is_users = cache(is_users)
        self.names_in_module = cache(_names_in_module)

    def digest(self, value: Any, is_sent: bool, skipped: Container[int] = ()) -> str:
        """Return a value's digest, without the objects whose ids are ``skipped``. A library's
        object counts by its type, unless the value is sent: pickling may run a query, or copy a
        model."""
        if (key := (id(value), is_sent, bool(skipped))) not in self._digests:
            digest = digest_of(value, partial(_Pickler, self, is_sent, skipped))
            # What is unknown counts as changed. Keeping the value keeps its id unique.
            self._digests[key] = (digest or os.urandom(16)).hex(), value
        return self._digests[key][0]


class _Pickler(ValuePickler):
    def __init__(self, of: Variables, is_sent: bool, skipped: Container[int], file: Any) -> None:
        super().__init__(file)
        self._of, self._is_sent, self._skipped = of, is_sent, skipped

    def persistent_id(self, value: Any) -> Any:
        kind = type(value)
        if id(value) in self._skipped:
            return "skipped"
        if kind in PLAIN:
            return None
        if kind in (set, frozenset) and {*map(type, value)} == {str}:  # quicker than by digests
            return kind.__name__, sorted(value)
        if issubclass(kind, ModuleType):
            self._of.meet(value, False)
            return str(variables_of(value).get("__name__"))
        if kind is FunctionType or issubclass(kind, type):
            self._of.meet(value, self._is_sent)
            return self._of.name_of(value) if kind is not FunctionType else None
        if self._of.is_users(kind.__module__):
            return None
        if inner := functions_in(value):
            return self._of.name_of(kind), inner
        if _is_data(kind):
            return super().persistent_id(value)
        # A library's own global, such as the generator behind ``random.random``.
        if name := self._of.names_in_module(kind.__module__).get(id(value)):
            return kind.__module__, name
        name = self._of.name_of(kind)
        return None if self._is_sent and not _CHANNEL.match(name) else name

    def reducer_override(self, value: Any) -> Any:
        """Return the parts of an object. The pickle is never loaded, so ``str`` stands for any
        constructor."""
        kind = type(value)
        if kind is FunctionType:
            return str, (self._of.name_of(value),), self._parts_of(value)
        if kind.__name__ == "ndarray" and value.dtype.names:  # The gaps between fields hold noise.
            return str, (), {name: value[name].copy() for name in value.dtype.names}
        if kind is MappingProxyType:
            return str, (), dict(value)
        if kind.__module__ == "multiprocessing.sharedctypes" and hasattr(kind, "get_obj"):
            return str, (bytes(value.get_obj()),)
        with suppress(Exception):  # This runs the user's code, which may raise anything.
            reduce = copyreg.dispatch_table.get(kind)
            reduced = reduce(value) if reduce else value.__reduce_ex__(PROTOCOL)
            if not isinstance(reduced, str):
                return reduced
            return str, (getattr(value, "__module__", None), reduced)
        return str, (self._of.name_of(kind),)

    def _parts_of(self, function: FunctionType) -> list[Any] | None:
        """Return what tells a lambda or a closure from others of the same name."""
        if is_importable(function):
            return None
        return [lambda_code_of(function), variables_in(function)]


def with_options(name: str, value: Any) -> dict[str, Any]:
    """Return a variable by its name. Each option of a command line gets a name of its own, so that
    ``ignore`` need not hide them all."""
    if type(value) not in (Namespace, SimpleNamespace):
        return {name: value}
    return {name: [*vars(value)]} | {f"{name}[{key}]": one for key, one in vars(value).items()}


def lambda_code_of(function: FunctionType) -> Any:
    """Return the code of a lambda, which has no name to stand for it, or else None."""
    return function.__code__ if function.__code__.co_name == "<lambda>" else None


def functions_in(value: Any) -> list[Any]:
    """Return the functions inside a descriptor, or inside what a library's decorator has made."""
    kind = type(value)
    if issubclass(kind, staticmethod | classmethod):
        return [value.__func__]
    if issubclass(kind, property):
        return [value.fget, value.fset]
    if issubclass(kind, cached_property):
        return [value.func]
    if not callable(value) or issubclass(kind, partial):
        return []
    found = (getattr_static(value, name, None) for name in ("__wrapped__", "pyfunc"))
    return [one for one in found if type(one) is FunctionType]


def _is_data(kind: type) -> bool:
    """Return True if a library's class holds plain data."""
    if kind.__module__.partition(".")[0] in _MODULES_OF_DATA:
        return True
    numpy_scalar = variables_of(sys.modules.get("numpy")).get("generic", Namespace)
    return issubclass(kind, (date, timedelta, Enum, Namespace, SimpleNamespace, numpy_scalar))


def _names_in_module(module: str) -> dict[int, str]:
    return {id(value): name for name, value in variables_of(sys.modules.get(module)).copy().items()}
