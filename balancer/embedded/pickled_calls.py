"""Pickle the calls of an ``Executor``, their results, and what its workers need to start.

Pickled data can have the process that reads it run any code. So only an Executor and its own
workers use this module, over sockets in a directory that no other user can open.
"""

import io
import os
import pickle
import sys
from collections.abc import Callable, Sequence
from functools import cache
from multiprocessing import context, reduction, resource_sharer
from types import BuiltinFunctionType, FunctionType
from typing import Any

from balancer.command_name import how_to_install
from balancer.embedded.functions_by_value import IS_AVAILABLE, TakeBuffer, dumps_by_value

PROTOCOL = 5
LARGE_BYTES = 1024 * 1024
SMALL_BYTES = 16 * 1024
_SCALARS = (int, float, bool, type(None))
_NAMED = (FunctionType, BuiltinFunctionType, type)


class LargeBuffers(list[pickle.PickleBuffer]):
    """The memory of large arrays, which is not copied into the pickle."""

    def take(self, buffer: pickle.PickleBuffer) -> bool:
        """Keep the buffer if it is large, else return True: the pickle then has its content."""
        is_small = buffer.raw().nbytes < LARGE_BYTES
        if not is_small:
            self.append(buffer)
        return is_small


def check_call(function: Callable[..., Any]) -> None:
    """Raise PicklingError if a worker could not import the function."""
    is_of_main = getattr(function, "__module__", None) == "__main__"
    if is_of_main and not IS_AVAILABLE and not can_import_main():
        raise pickle.PicklingError(
            f"workers cannot import {function.__qualname__!r} from a prompt or a notebook: install "
            "cloudpickle, or define it in a file"
        )


def dumps(value: Any, buffers: LargeBuffers | None = None) -> bytes:
    """Pickle functions and classes by name. What has no name that a worker could import goes by
    value, if cloudpickle is installed. Large buffers are put into ``buffers``, if that is given."""
    take = buffers.take if buffers is not None else None
    if not IS_AVAILABLE:
        try:
            return _dumps_by_name(value, take)
        except Exception as error:
            _explain_nameless(error)
            raise
    if not can_import_main():
        # pickle would find the names of a notebook here, but no worker could.
        return dumps_by_value(value, PROTOCOL, take)
    try:
        return _dumps_by_name(value, take)
    except Exception:
        if buffers is not None:
            buffers.clear()
        return dumps_by_value(value, PROTOCOL, take)


def dumps_scalar(outcome: tuple[bool, Any]) -> bytes | None:
    """Pickle an outcome with a number or None, which needs no pickler of ours. Else return None."""
    return pickle.dumps(outcome, PROTOCOL) if type(outcome[1]) in _SCALARS else None


def dumps_plain(value: Any) -> bytes | None:
    """Pickle built-in values, and functions and classes by name. Return None if there is anything
    else, whose pickling could run code of the program, or if the result is not small."""
    file = _SmallFile()
    try:
        _PlainPickler(file, PROTOCOL).dump(value)
    except Exception:
        return None
    return file.data


class _SmallFile:
    data = b""

    def write(self, data: bytes) -> None:
        # What is small comes in one piece.
        if self.data or len(data) > SMALL_BYTES:
            raise OverflowError
        self.data = data


class _PlainPickler(pickle.Pickler):
    def reducer_override(self, value: Any) -> Any:
        """Pickle calls this for all but built-in values."""
        if type(value) in _NAMED and (value.__module__ != "__main__" or can_import_main()):
            return NotImplemented
        raise pickle.PicklingError


def loads(data: bytes | memoryview, buffers: Sequence[memoryview] = ()) -> Any:
    return pickle.loads(data, buffers=buffers)  # noqa: S301


def dumps_for_start(value: Any) -> bytes:
    """Pickle the arguments of a new worker. They may contain the locks, queues and pipes of
    ``multiprocessing``.

    The worker can fetch each file descriptor in them only once, so call this for each worker.
    """
    context.set_spawning_popen(_Spawning())  # type: ignore[arg-type]
    try:
        return dumps(value)
    finally:
        context.set_spawning_popen(None)


class _Spawning:
    """Stands for the process that multiprocessing would start. It pickles locks for such only."""

    duplicate_for_child: Callable[[int], int] = staticmethod(lambda descriptor: descriptor)
    DupFd = staticmethod(resource_sharer.DupFd)


@cache
def can_import_main() -> bool:
    """Return False if the main module is a prompt, a notebook or the standard input. Return False
    also for a script that would do all its work again in each worker, unless cloudpickle is
    missing: the worker then says what the script lacks."""
    main = sys.modules["__main__"]
    path = getattr(main, "__file__", None)
    if getattr(main, "__spec__", None) is not None:
        return True
    if not path or not os.path.exists(path):
        return False
    return not IS_AVAILABLE or _asks_whether_it_is_main(path)


def _asks_whether_it_is_main(path: str) -> bool:
    with open(path, "rb") as script:
        return b"__name__" in script.read()


def _explain_nameless(error: Exception) -> None:
    """Add to the error what helps, if pickle has found no name for a function or class."""
    if "<lambda>" in str(error) or "<locals>" in str(error):
        error.add_note(
            "Lambdas and local functions need cloudpickle, which the extra "
            f"failover-cluster[notebook] has: {how_to_install('cloudpickle')}"
        )


def _dumps_by_name(value: Any, take_buffer: TakeBuffer | None) -> bytes:
    buffer = io.BytesIO()
    reduction.ForkingPickler(buffer, PROTOCOL, True, take_buffer).dump(value)
    return buffer.getvalue()
