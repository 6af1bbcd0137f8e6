"""Pickle by name what the other process can import, and by value what it cannot."""

import copyreg
from collections.abc import Mapping
from functools import partial
from types import MethodType
from typing import Any, Never
lazy from multiprocessing.connection import Connection

lazy from joblib.externals.loky.backend import reduction as loky

from balancer.executor.channel import Message
from balancer.executor.pickles.pickling import (
    PROTOCOL,
    NamePickler,
    Parts,
    PickleError,
    Reducers,
    has_cloudpickle,
    has_name,
    message_of,
    parts_of,
    reducers_of_multiprocessing,
)
from balancer.system.own_modules import MAIN_NAMES
lazy from balancer.executor.pickles.value_pickler import ValuePickler


class Sender:
    """Pickles calls or results: by name what the other process can import, else by value.

    A plain Executor uses the reducers of multiprocessing, as ProcessPoolExecutor does. It first
    tries the standard pickler, and falls back to cloudpickle.

    The joblib backend uses the reducers of loky, joblib's default pool, and uses cloudpickle from
    the start. If loky is set to use another library, such as dill, the backend uses that library.
    """

    def __init__(self, of_joblib: Reducers | None = None, *, is_remote: bool = False) -> None:
        """``of_joblib`` are joblib's reducers for arrays, or None for a plain Executor.
        ``is_remote`` says that the other process may run on another machine."""
        self.is_remote = is_remote
        self.is_for_joblib = of_joblib is not None
        self.reducers = {} if of_joblib is None else of_joblib

    def is_known(self, definition: Any) -> bool:
        """Return True if the other process can import this function or class of the script."""
        return True

    def dumps(self, value: Any) -> Message:
        return message_of(self.pickled(value))

    def pickled(self, value: Any, references: Any = None) -> Parts:
        """Pickle a value. For a call, ``references`` is its ``References``."""
        if not self.is_for_joblib:
            try:
                return parts_of(partial(self.by_name, references), value)
            except PickleError, AttributeError, TypeError:
                if not has_cloudpickle():
                    raise
        elif loky.get_loky_pickler_name() not in ("cloudpickle", "pickle"):  # such as dill
            return [[bytes(loky.dumps(value, self.reducers))]]
        return parts_of(partial(self.by_value, references), value)

    def by_name(self, references: Any, file: Any, take_buffer: Any) -> Any:
        pickler = NamePickler(file, PROTOCOL, True, take_buffer)
        pickler.sender, pickler.references = self, references
        if self.is_for_joblib or self.is_remote:
            pickler.dispatch_table = self.dispatch_table(copyreg.dispatch_table)
        else:
            pickler.dispatch_table.update(self.reducers)
        return pickler

    def by_value(self, references: Any, file: Any, take_buffer: Any) -> Any:
        return ValuePickler(file, take_buffer, self)

    def dispatch_table(self, of_pickler: Mapping[type, Any]) -> Reducers:
        """Return the reducers of a pickler, together with those of this sender."""
        if self.is_for_joblib:
            return {
                **of_pickler,
                **loky._dispatch_table,
                MethodType: _reduce_method,
            } | self.reducers
        if self.is_remote:
            # Leave out the reducers of multiprocessing. They pass file descriptors and shared
            # memory, for example for a PyTorch tensor, and neither can reach another machine.
            return {**of_pickler, Connection: _refuse_connection, **self.reducers}
        return {**reducers_of_multiprocessing(), **of_pickler, **self.reducers}


def _refuse_connection(_: object) -> Never:
    """Refuse to pickle the end of a pipe for another machine, by raising TypeError. Plain pickle
    would send only the number of its file descriptor, which means nothing there."""
    raise TypeError(
        "a multiprocessing Connection cannot be sent to another machine: return the data instead"
    )


def _reduce_method(method: MethodType) -> Any:
    """Pickle a bound method as loky does, which looks the method up by name when it is loaded.

    A class method of a class that is pickled by value is the exception. The class may refer to that
    method in an attribute, and the look-up would fail while the class is still being loaded. So
    such a method is rebuilt from its function.
    """
    if isinstance(method.__self__, type) and not _is_importable(method.__self__):
        return MethodType, (method.__func__, method.__self__)
    return loky._dispatch_table[MethodType](method)


def _is_importable(kind: type) -> bool:
    return kind.__module__ not in MAIN_NAMES and has_name(kind)
