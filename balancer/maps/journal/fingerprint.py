"""What a journal compares of a map besides its inputs: its *code* and its *settings*.

Code is what a worker has by itself: the text of the user's modules, the bytecode of a ``def``
outside that text, and the globals that these read. Settings are what the program sends: bound
arguments, ``initargs``, a pool's ``env``, a lambda, and the globals of a lambda or a cell.

Each part has a name, which messages show and ``ignore`` takes.
"""

import builtins
import sys
from collections import defaultdict, deque
from collections.abc import Iterator
from contextlib import suppress
from enum import Enum
from functools import partial
from importlib.util import resolve_name
from types import CodeType, FunctionType, LazyImportType, MethodType, ModuleType
from typing import Any

from balancer.maps.journal.digests import is_importable
from balancer.maps.journal.module_texts import ModuleTexts
from balancer.maps.journal.variables import Variables, functions_in, lambda_code_of, with_options
from balancer.maps.tracking import Tracking, Workers, numbered
from balancer.system.own_modules import MAIN_NAMES, variables_of
from balancer.system.used_names import data_of, globals_in, instructions_in, names_in, variables_in

Digests = dict[str, str]
"""A digest for each name."""


class Fingerprint:
    """The code and the settings of one map."""

    def __init__(self, tracking: Tracking) -> None:
        self.name, self.function = tracking.name, tracking.function
        workers = tracking.workers or Workers({})
        self._texts, self._variables = ModuleTexts(workers), Variables(self._meet)
        self._code: dict[str, set[str]] = defaultdict(set)
        self._settings: dict[str, set[str]] = defaultdict(set)
        self._met: dict[Any, Any] = {}
        self._waiting: deque[tuple[Any, bool]] = deque()
        bound = self._add_function(tracking.function)
        self._add("the list of arguments", [*bound, *workers.settings], is_sent=True)
        for name, value in workers.settings.items():
            self._add(name, value, is_sent=True)
        for handler in workers.handlers:
            self._add_handler(handler, workers.are_processes)
        self._follow_all()
        self.code = _joined(self._code) | self._texts.digests
        self.settings = _joined(self._settings)
        of_one_run = self._texts.of_one_run
        sent = {name: one for name, one in workers.settings.items() if id(one) not in of_one_run}
        if type(function := tracking.function) is not partial:
            sent["self"] = function.__self__ if type(function) is MethodType else function
        arguments = (with_options(name, value) for name, value in (bound | sent).items())
        self.arguments = {name: value for one in arguments for name, value in one.items()}
        """The settings in which files are looked for."""

    def add_from_input(self, definition: Any) -> Digests:
        """Follow a function or class that an input contains, and return the code that this adds.
        Its globals count as code, too, because the map's settings are fixed by then."""
        self._meet(definition, is_sent=True)
        if not self._waiting:
            return {}
        self._follow_all()
        found = _joined(self._settings) | _joined(self._code) | self._texts.digests
        known = self.code | self.settings
        added = {name: digest for name, digest in found.items() if name not in known}
        self.code |= added
        return added

    def _add_function(self, function: Any) -> dict[str, Any]:
        """Add the function of the map, and return the arguments that a ``partial`` binds."""
        bound: dict[str, Any] = {}
        if type(function) is partial:
            function, bound = function.func, numbered("args", function.args) | function.keywords
        for name, value in bound.items():
            self._add(name, value, is_sent=True, is_argument=True)
        if isinstance(module := getattr(function, "__module__", None), str):
            self._read(module, even_installed=True)  # The user's own package may be installed.
        if type(function) is FunctionType and not is_importable(function):
            # Name each variable of a lambda or a closure, so that ``ignore`` can take it.
            self._meet(function, is_sent=True)
            for name, value in variables_in(function).items():
                self._add(name, value, is_sent=True)
            function = lambda_code_of(function)
        elif type(function) is MethodType:
            self._add("self", function.__self__, is_sent=True)
            function = function.__func__
        self._add("the function", function, is_sent=True)
        return bound

    def _add_handler(self, handler: str, is_followed: bool) -> None:
        """Add the text of a cluster's handler, and its globals if this program has imported it."""
        module, _, name = handler.partition(":")
        self._texts.read(module, even_installed=True)
        found = self._texts.globals_of(module).copy() if is_followed else {}
        for value in [found.get(name.partition(".")[0])] if name else found.values():
            for one in value, *functions_in(value):
                is_main = type(one) is FunctionType and self._texts.is_calling(one.__code__)
                if issubclass(type(one), FunctionType | type) and not is_main:
                    self._meet(one, is_sent=False)

    def _add(self, name: str, value: Any, is_sent: bool, is_argument: bool = False) -> None:
        """Add a variable. Several may have one name, as after a cell has run twice."""
        # A time that a ``partial`` passes as an argument is meant to be used.
        skipped = () if is_argument else self._texts.of_one_run
        for full_name, part in with_options(name.lstrip("."), value).items():
            if type(part) is not LazyImportType:
                digest = self._variables.digest(part, is_sent, skipped)
                (self._settings if is_sent else self._code)[full_name].add(digest)

    # --- following functions, classes and modules -------------------------------------------------

    def _meet(self, value: Any, is_sent: bool) -> None:
        # All the closures of one definition read the same globals.
        is_closure = type(value) is FunctionType and not is_importable(value)
        same = value.__code__ if is_closure else value
        if (id(same), is_sent) not in self._met:
            self._met[id(same), is_sent] = same
            self._waiting.append((value, is_sent))

    def _follow_all(self) -> None:
        while self._waiting:
            value, is_sent = self._waiting.popleft()
            if type(value) is FunctionType:
                self._follow_function(value, is_sent)
            elif issubclass(type(value), ModuleType):
                self._read(str(variables_of(value).get("__name__")))
            elif self._variables.is_users(value.__module__):
                self._follow_class(value, is_sent)

    def _read(self, module: str, even_installed: bool = False) -> str:
        """Add the text of a module that workers import, and return the module's name."""
        if module not in MAIN_NAMES:
            self._texts.read(module, even_installed)
            return module
        if self._texts.is_script_imported:
            self._texts.read(self._texts.script)
        return self._texts.script

    def _follow_function(self, function: FunctionType, is_sent: bool) -> None:
        code, home, path = function.__code__, function.__globals__, function.__qualname__
        is_users = self._variables.is_users(home.get("__name__", ""))
        if is_importable(function) and self._variables.is_users(function.__module__):
            module = self._read(function.__module__)
            is_sent &= not self._texts.has(module, path)
            # The variables of a library's decorator are its own state.
            inner = {name: vars(function).get(name) for name in ("__wrapped__", "registry")}
            own = variables_in(function) | vars(function) if is_users else inner
            for name, value in own.items():
                self._add(f"{module}.{path}.{name}", value, is_sent)
        if not is_users:
            return
        module = self._read(home.get("__name__", "__main__"))
        is_in_text = self._texts.has(module, code.co_qualname) and "<locals>" not in path
        is_sent &= not is_in_text
        if not is_in_text and lambda_code_of(function) is None:
            self._add(f"{module}.{path}()", code, is_sent=False)
        attributes = {*names_in(code)}
        for imported in _imports_in(code, home.get("__package__") or ""):
            self._texts.read(imported)
            self._add_attributes(sys.modules.get(imported), attributes)
        for name in sorted(globals_in(code)):
            if name in home:
                self._add(f"{module}.{name}", home[name], is_sent)
                self._add_attributes(home[name], attributes)
            elif name in vars(builtins):  # so that a new global of this name is a change
                self._add(f"{module}.{name}", "builtin", is_sent)

    def _add_attributes(self, value: Any, names: set[str]) -> None:
        """Add the globals that a function reads as attributes, if the value is a user's module."""
        variables = variables_of(value)
        if variables and self._variables.is_users(module := variables.get("__name__", "")):
            self._read(module)
            for name in sorted(variables.keys() & names):
                self._add(f"{module}.{name}", variables[name], is_sent=False)
                self._add_attributes(variables[name], names - {name})

    def _follow_class(self, kind: type, is_sent: bool) -> None:
        module, path = self._read(kind.__module__), kind.__qualname__
        is_in_text = self._texts.has(module, path) and is_importable(kind)
        is_sent &= not is_in_text
        methods = {
            name: member
            for name, member in vars(kind).copy().items()
            if (type(member) is FunctionType or functions_in(member)) and "__annotate" not in name
        }
        data = dict(kind.__members__) if issubclass(kind, Enum) else data_of(kind)
        for name, field in vars(kind).get("__pydantic_fields__", {}).items():
            data[name] = field.default
        for name, value in (data | methods).items():
            self._add(f"{module}.{path}.{name}", value, is_sent)
        for base in kind.__bases__:
            self._meet(base, is_sent)
        if not is_in_text:
            text = self._texts.latest_definitions.get(path) if module == self._texts.script else ""
            self._add(f"{module}.{path}()", (text, sorted(methods), kind.__bases__), is_sent=False)


def _joined(digests: dict[str, set[str]]) -> Digests:
    return {name: " ".join(sorted(several)) for name, several in digests.items()}


def _imports_in(code: CodeType, package: str) -> Iterator[str]:
    """Yield the modules that a function of this package may import by itself."""
    steps, module = [one for one in instructions_in(code) if one.opname != "EXTENDED_ARG"], ""
    for at, step in enumerate(steps):
        if step.opname == "IMPORT_NAME":
            with suppress(ImportError):  # A relative import may lead nowhere.
                yield (module := resolve_name("." * steps[at - 2].argval + step.argval, package))
        elif step.opname == "IMPORT_FROM":
            yield f"{module}.{step.argval}"
