"""Pickle the calls of an ``Executor``, and their results and exceptions.

Unpickling untrusted data can run arbitrary code. So only an Executor and its own workers use this
module. Their pickles travel over socket pairs, to which no other process can connect, or through
Dask with ``Executor(on=…)``.
"""

import pickle
import sys
from collections.abc import Callable, Sequence
from contextlib import suppress
from functools import cache, partial, reduce
from hashlib import sha256
from importlib import import_module
from importlib.util import find_spec
from io import BytesIO
from operator import getitem
from types import (
    BuiltinMethodType,
    FunctionType,
    LazyImportType,
    MethodType,
    ModuleType,
    SimpleNamespace,
    WrapperDescriptorType,
)
from typing import Any

from balancer.executor.channel import SMALL_BYTES, Message, SharedFile
from balancer.system.own_modules import MAIN_NAMES, is_own
from balancer.system.process.supported_python import assumption
from balancer.system.used_names import globals_in, variables_in
lazy from balancer.system.text.run_and_install_commands import how_to_install

with assumption("multiprocessing has no ForkingPickler with a table of its reducers") as check:
    from multiprocessing.reduction import ForkingPickler

    check(ForkingPickler(BytesIO()).dispatch_table)
    _OWN_REDUCERS = ForkingPickler._extra_reducers  # type: ignore[attr-defined]

PROTOCOL = 5
PickleError = pickle.PickleError
MAPPED_BYTES = 1024 * 1024
"""The smallest buffer that the receiver memory-maps instead of copying it. Smaller buffers are
copied, because a process can have only a limited number of mappings."""
plain_dumps, plain_loads = partial(pickle.dumps, protocol=PROTOCOL), pickle.loads
"""``pickle.dumps`` and ``pickle.loads`` without any of this module's additions. They are used for
data that a Dask worker must load, because this package may not be installed there."""
CachedFunction: type = type(cache(len))
DEFINITIONS = (FunctionType, type, CachedFunction)
"""The types that pickle sends by name: functions, classes and cached functions."""
Reducers = dict[type, Callable[[Any], Any]]
Parts = Sequence[Sequence[bytes | memoryview]]
"""A pickle and its large buffers, each in chunks. They may share the memory of the objects."""
_GENERATORS = {"random": ("Random",), "numpy.random": ("RandomState", "Generator")}


class NamePickler(ForkingPickler):
    """A pickler that refuses functions and classes that the other process cannot import."""

    sender: Any
    references: Any = None

    def reducer_override(self, value: Any) -> Any:
        """Refuse a function or class that cannot be imported, and pickle exceptions safely."""
        if self.references and (reduced := self.references.reduce(value, self.dispatch_table)):
            return reduced
        if not issubclass(type(value), DEFINITIONS):
            return reduce_object(value, self.dispatch_table)
        name = value.__qualname__
        if "<" in name or (value.__module__ in MAIN_NAMES and not self.sender.is_known(value)):
            raise pickle.PicklingError(
                f"workers cannot import {name!r}: define it at the top level of a module (in a "
                "script, above  if __name__ == '__main__':), or install cloudpickle: "
                f"{how_to_install('cloudpickle')}"
            )
        return NotImplemented


class _Chunks(list[Any]):
    """A file-like list that collects what pickle writes, without copying large bytes."""

    write = list.append
    buffers: tuple[memoryview, ...] = ()

    def is_small(self, buffer: pickle.PickleBuffer) -> bool:
        """Tell pickle whether to write a buffer inline. Keep a large one in ``buffers``."""
        if is_large := buffer.raw().nbytes >= MAPPED_BYTES:
            self.buffers += (buffer.raw(),)
        return not is_large


def parts_of(new_pickler: Callable[[Any, Any], Any], value: Any) -> Parts:
    new_pickler(chunks := _Chunks(), chunks.is_small).dump(value)
    views = [one if type(one) is bytes else pickle.PickleBuffer(one).raw() for one in chunks]
    return [views, *[[buffer] for buffer in chunks.buffers]]


def message_of(parts: Parts) -> Message:
    pickled, *buffers = parts
    if buffers or sum(map(len, pickled)) > SMALL_BYTES:
        with suppress(OSError):
            return SharedFile.of(parts)
    if not buffers:
        return b"".join(pickled)
    # The temporary file could not be written, as on a full disk, so all goes through the socket.
    load = partial(plain_loads, buffers=[bytearray().join(one) for one in buffers])
    return plain_dumps(Deferred(load, b"".join(pickled)))


def loads(message: Message) -> Any:
    if isinstance(message, bytes):
        return pickle.loads(message)  # noqa: S301
    pickled, *buffers = message.parts()
    return pickle.loads(pickled, buffers=buffers)  # noqa: S301


def loads_sharing(message: Message, shared: Sequence[Any]) -> Any:
    """Load a pickle whose persistent ids are places in a list of objects."""
    pickled, *buffers = [message] if isinstance(message, bytes) else message.parts()
    unpickler = pickle.Unpickler(BytesIO(pickled), buffers=buffers)  # noqa: S301
    unpickler.persistent_load = shared.__getitem__  # type: ignore[method-assign]
    return unpickler.load()


class Deferred:
    """A function call that is made on unpickling. Its result takes the place of this object."""

    def __init__(self, function: Callable[..., Any], *args: Any) -> None:
        self._reduced = function, args

    def __reduce__(self) -> Any:
        return self._reduced


class _Hasher(pickle.Pickler):
    with_globals = False

    def reducer_override(self, value: Any) -> Any:
        if type(value) is FunctionType and is_own(value.__module__):
            # A notebook's cells can make several functions of one name.
            variables = variables_in(value) if "<" in value.__code__.co_qualname else {}
            names = sorted(globals_in(value.__code__)) if self.with_globals else ()
            if not has_name(value):
                variables |= {name: value.__globals__.get(name) for name in names}
            return str, (hash(value.__code__),), variables
        if issubclass(type(value), CachedFunction):
            return str, (), [value.__wrapped__]
        if value is not str and issubclass(type(value), (*DEFINITIONS, ModuleType)):
            return str, (id(value) if issubclass(type(value), type) else value.__name__,)
        return NotImplemented


def digest(value: Any, with_globals: bool = False) -> bytes:
    """Return a hash of a value's content within this process, or no bytes if the value cannot be
    pickled. ``with_globals`` includes the globals of its functions that cannot be imported."""
    content = sha256()
    with suppress(Exception):
        hasher = _Hasher(SimpleNamespace(write=content.update), PROTOCOL)
        hasher.with_globals = with_globals
        hasher.dump(value)
        return content.digest()
    return b""


def reducers_of_multiprocessing() -> Reducers:
    """Return the reducers with which multiprocessing pickles sockets, pipe ends and the like."""
    return dict(ForkingPickler(BytesIO()).dispatch_table)


def is_handle(kind: type) -> bool:
    """Return True for a class that needs a reducer of multiprocessing, such as a socket's."""
    return kind in _OWN_REDUCERS and kind.__module__ not in ("builtins", "functools", "array")


def has_cloudpickle() -> bool:
    return sys.modules.get("cloudpickle") is not None or find_spec("cloudpickle") is not None


def equals_only_itself(value: Any) -> bool:
    kind: Any = type(value)
    return bool(kind.__eq__ == object.__eq__)


def has_name(definition: Any) -> bool:
    """Return True if a function or class is found under its own name in its module."""
    with suppress(KeyError, AttributeError):
        module = sys.modules[definition.__module__]
        return reduce(getattr, definition.__qualname__.split("."), module) is definition
    return False


def reduce_object(value: Any, reducers: Reducers) -> Any:
    """Tell pickle how to send exceptions, lazy imports, the script's sentinels, read-only arrays
    and the global random generators, unless they have a reducer."""
    kind = type(value)
    if kind in reducers:
        return NotImplemented
    if issubclass(kind, BaseException):
        return _reduce_exception(value)
    if kind is LazyImportType:
        return getitem, ([_imported(value)], 0)
    if kind is sentinel and _is_global_of_script(value):
        return _sentinel_of_script, (value.__name__, repr(value))
    if kind.__name__ in ("Random", "RandomState"):
        for module in _GENERATORS:
            if value is _global_generator(module):
                return _import_generator, (module,)
    if kind.__name__ == "ndarray" and kind.__module__ == "numpy" and not value.flags.writeable:
        # Send a writable copy, because pickle protocol 5 would deliver the array read-only.
        return value.copy("K").__reduce_ex__(PROTOCOL)
    return NotImplemented


def _imported(lazy_import: LazyImportType) -> Any:
    """Return the object that a lazy import stands for. One that fails is refused, because only a
    statement at the top of a module could create it again in the worker."""
    try:
        return lazy_import.resolve()
    except (Exception, SystemExit) as error:
        raise pickle.PicklingError(
            f"a function that is sent by value needs {lazy_import!r}, which has failed "
            f"({error!r}): if only some calls use that import, move it into the function"
        ) from error


def _is_global_of_script(marker: Any) -> bool:
    main = vars(sys.modules["__main__"])
    return marker.__module__ in MAIN_NAMES and main.get(marker.__name__) is marker


def _sentinel_of_script(name: str, text: str) -> Any:
    """Return the script's sentinel of this name. A worker that lacks it creates it, so that the
    sentinel keeps its identity across calls, and as a result."""
    main = vars(sys.modules["__main__"])
    if type(main.get(name)) is not sentinel:
        main[name] = sentinel(name, repr=text)
        main[name].__module__ = "__main__"
    return main[name]


# --- random generators ----------------------------------------------------------------------------


def _global_generator(module: str) -> Any:
    """Return the generator behind a module's functions, of which each process keeps its own."""
    return getattr(getattr(sys.modules.get(module), "random", None), "__self__", None)


def _import_generator(module: str) -> Any:
    import_module(module)
    return _global_generator(module)


def generator_of(value: Any) -> Any:
    """Return the generator that a value is or is a method of, unless that is a global one."""
    if issubclass(type(value), MethodType | BuiltinMethodType):
        value = value.__self__
    for module, names in _GENERATORS.items():
        kinds = tuple(getattr(sys.modules.get(module), name, ()) for name in names)
        if issubclass(type(value), kinds) and value is not _global_generator(module):
            return value
    return None


# --- exceptions -----------------------------------------------------------------------------------


def _reduce_exception(error: Any) -> Any:
    """Tell pickle how to rebuild an exception without calling its ``__init__`` or ``__setattr__``.

    By default pickle calls ``__init__`` with the exception's ``args``, which often are not the
    arguments that its class takes. Return NotImplemented for an exception that defines its own
    pickling.
    """
    kind = type(error)
    methods = kind.__reduce__, kind.__reduce_ex__, kind.__setstate__
    if any(isinstance(method, FunctionType) for method in methods):
        return NotImplemented
    maker, args, *state = error.__reduce__()
    if maker is not kind:
        return NotImplemented
    own = object.__getstate__(error) if getattr(kind, "__slots__", None) else None
    attributes = dict(*state) | (own[1] if isinstance(own, tuple) else {})
    return _new_exception, (kind, args), attributes, None, None, _set_attributes


def _new_exception(kind: type[BaseException], args: tuple[Any, ...]) -> BaseException:
    bases = (base for base in kind.__mro__ if issubclass(base, BaseException))
    native: Any = next(one for one in bases if isinstance(one.__init__, WrapperDescriptorType))
    error: BaseException = native.__init__.__objclass__.__new__(kind, *args)
    native.__init__(error, *args)
    return error


def _set_attributes(error: BaseException, attributes: dict[str, Any]) -> None:
    for name, value in attributes.items():
        object.__setattr__(error, name, value)
