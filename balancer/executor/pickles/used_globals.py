"""Find the globals that functions use, directly or through the functions and classes that they use.

A data attribute of a class counts as a global, whose *owner* is that class instead of a module.
"""

import gc
import sys
from collections import deque
from collections.abc import Iterable, Iterator, Mapping
from contextlib import suppress
from enum import Enum
from functools import cached_property, partial
from importlib import import_module
from itertools import islice
from types import FunctionType, LazyImportType, MethodType, ModuleType, NoneType
from typing import Any

from balancer.executor.pickles.pickling import DEFINITIONS, CachedFunction
from balancer.system.own_modules import MAIN_NAMES, is_own
from balancer.system.used_names import data_of, globals_in, names_in, steps_on_globals

Owner = str | type
Key = tuple[Owner, str]
IMMUTABLE = (*DEFINITIONS, ModuleType, NoneType, int, float, str, bytes, Enum)
_SCALARS = {NoneType, bool, int, float, str, bytes}
PARTS_MAX = 1000
"""How many parts of a global are searched for functions. A larger object holds data."""


class UsedGlobals:
    """The globals that the code of some values uses."""

    def __init__(self, values: Iterable[Any], follows_contents: bool = False) -> None:
        """With ``follows_contents``, the functions inside a global, as in a list, count, too."""
        self.homes: dict[Owner, Mapping[str, Any]] = {}
        """All globals of each owner that the code reaches."""
        self.before: dict[Key, Any] = {}
        """The globals that it uses, with their present values."""
        self.definitions: set[str] = set()
        """The top-level names of the functions that it reaches."""
        self.stored_by_code: set[Key] = set()
        self._followed: set[int] = set()
        self._follows_contents = follows_contents
        for value in values:
            self._follow(value)

    def _follow(self, value: Any) -> None:
        """Note the globals that a value's code uses, and those that their code uses in turn."""
        if id(value) in self._followed:
            return
        self._followed.add(id(value))
        kind = type(value)
        if issubclass(kind, partial):
            self._follow(value.func)
        elif issubclass(kind, MethodType | staticmethod | classmethod):
            self._follow(value.__func__)
            self._follow(getattr(value, "__self__", None))
        elif kind is CachedFunction and type(inner := value.__wrapped__) is FunctionType:
            self._follow(inner)
            if (module := module_of(inner)) in self.homes:  # a call fills its cache
                self.before[module, inner.__name__] = inner.__globals__.setdefault(
                    inner.__name__, value
                )
        elif kind is FunctionType:
            self._follow_function(value)
        elif kind is ModuleType and is_own(value.__name__):
            self.homes.setdefault(value.__name__, vars(value))
        elif issubclass(kind, property | cached_property):
            self._follow(value.fget if issubclass(kind, property) else value.func)
        elif not issubclass(kind, type):
            self._follow(kind)
            for part in islice(parts_in([value]), PARTS_MAX if self._follows_contents else 0):
                if issubclass(type(part), DEFINITIONS):
                    self._follow(part)
        elif is_own(value.__module__):
            self.homes[value] = vars(value)
            self.before |= {(value, name): one for name, one in data_of(value).items()}
            for member in *value.__bases__, *vars(value).values():
                self._follow(member)

    def _follow_function(self, function: FunctionType) -> None:
        for cell in function.__closure__ or ():  # such as the function inside a decorator
            with suppress(ValueError):
                self._follow(cell.cell_contents)
        if is_own(module := module_of(function)):
            self.homes.setdefault(module, home := function.__globals__)
            self.definitions.add(function.__code__.co_qualname.partition(".")[0])
            # Otherwise the first use of a lazy import would look like an assignment.
            run_lazy_imports(function)
            for step in steps_on_globals(function.__code__):
                if step.opname == "STORE_GLOBAL":
                    self.stored_by_code.add((module, step.argval))
                if step.argval in home:
                    self.before[module, step.argval] = home[step.argval]
                    self._follow(home[step.argval])


def parts_in(values: Iterable[Any]) -> Iterator[Any]:
    """Yield the values and all objects in them, without looking into code, classes and modules."""
    waiting, seen = deque(values), set()
    while waiting:
        if id(part := waiting.popleft()) not in seen:
            seen.add(id(part))
            yield part
            if not issubclass(type(part), IMMUTABLE):
                waiting += (one for one in gc.get_referents(part) if type(one) not in _SCALARS)


def variables_of_owner(owner: Owner) -> Mapping[str, Any]:
    """Return the globals of a module, or the data and the plain methods of a class."""
    if isinstance(owner, str):
        return vars(sys.modules[owner])
    methods = {name: one for name, one in vars(owner).items() if type(one) is FunctionType}
    return data_of(owner) | methods


def module_of(function: FunctionType) -> str:
    name = str(function.__globals__.get("__name__"))
    return "__main__" if name in MAIN_NAMES else name


def run_lazy_imports(function: FunctionType) -> None:
    """Run the lazy imports that a function uses, as its first call might. One that fails stays
    lazy."""
    home, names = function.__globals__, {*names_in(function.__code__)}
    for name in names & home.keys():
        if type(home[name]) is LazyImportType and name in globals_in(function.__code__):
            with suppress(Exception, SystemExit):
                home[name] = home[name].resolve()
    # After ``lazy import a.b``, the global ``a`` does not import ``a.b``.
    packages = {home[name].__name__ for name in names if type(home.get(name)) is ModuleType}
    for package in packages:
        for module in sys.lazy_modules.copy():
            inner = module.removeprefix(f"{package}.")
            if inner != module and names.issuperset(inner.split(".")):
                with suppress(Exception, SystemExit):
                    import_module(module)
