"""Pickle the calls of an ``Executor``, with those parts of ``__main__`` that its workers lack.

The *main guard* is ``if __name__ == "__main__":``; any comparison of ``__name__`` counts as one.
Workers import a script that has a guard, but they lack its lambdas, its local functions and what it
defines below the guard. They lack everything from a notebook, from a package's ``__main__.py`` and
from a script without a guard. What they lack is pickled by value, which needs cloudpickle. Without
cloudpickle, workers import even a script that has no guard. A forked worker imports nothing, and
has what the program had defined before the fork.

multiprocessing's fork server may import the script on its own, which would run a script without a
guard a second time. So for such a script, workers start with ``spawn`` even if ``forkserver`` was
asked for.
"""

import ast
import os
import sys
from collections.abc import Iterator
from copy import copy
from functools import partial
from multiprocessing import spawn
from typing import Any

from balancer.executor.channel import Message
from balancer.executor.pickles import pickling
from balancer.executor.pickles.call_references import Imports, References, with_script_values
from balancer.executor.pickles.initializer_globals import InitializerGlobals
from balancer.executor.pickles.loaded_calls import second
from balancer.executor.pickles.name_or_value import Sender
from balancer.executor.pickles.pickled_calls import MapFunction, PickledCall, kept, map_function
from balancer.executor.pickles.pickling import (
    Deferred,
    Parts,
    Reducers,
    has_cloudpickle,
    message_of,
    parts_of,
)
from balancer.executor.pickles.script_globals import ScriptGlobals
from balancer.executor.pickles.script_text import Script
from balancer.system.own_modules import MAIN_NAMES
from balancer.system.process.supported_python import assumption
from balancer.system.used_names import asks_for_name
lazy from balancer.executor.pickles.call_by_value import CallPickler, WatchingPickler

_KEYS_OF_MAIN = ("init_main_from_name", "init_main_from_path")


class CallSender(Sender):
    """Pickles an Executor's calls. Create it just before the first worker starts."""

    def __init__(
        self,
        start_method: str,
        joblib: Reducers | None,
        initializer: Any,
        *,
        is_remote: bool = False,
        unrepeatable: tuple[type, ...] = (),
    ) -> None:
        """Record the initializer's globals, and find out whether workers import the script.

        ``joblib`` has the reducers of the joblib backend, or is None. That backend's workers never
        import the script at their start, just like joblib's own workers.

        ``unrepeatable`` lists classes whose objects a worker must not create again, such as a Dask
        cluster. If the script assigns such an object to a global outside its main guard, no worker
        imports the script.
        """
        super().__init__(joblib, is_remote=is_remote)
        self._inherited: dict[str, Any] = {}
        self.script = Script({})
        """The main module that a worker imports at its start."""
        self.script_globals: ScriptGlobals | None = None
        self._below_guard: set[str] = set()
        self.hint = ""
        """Advice to add to the error message if a worker cannot start."""
        if start_method == "fork" and not self.is_for_joblib:
            main, kinds = vars(sys.modules["__main__"]).copy(), pickling.DEFINITIONS
            self._inherited = {n: v for n, v in main.items() if issubclass(type(v), kinds)}
        else:
            self._read_script()
        is_notebook = _is_marimo_notebook() and has_cloudpickle()
        is_unrepeatable = unrepeatable and self._keeps_above_guard(unrepeatable)
        if self.is_for_joblib or is_notebook or is_unrepeatable:
            self.script, self.script_globals = Script({}), None
        self.initial = InitializerGlobals(initializer if has_cloudpickle() else None)
        self._modules = Imports()
        self._latest_arguments: dict[int, Any] = {}
        """The latest call's arguments by their ids, if that call was large and had to wait."""

    def _read_script(self) -> None:
        found = how_to_import_main()
        if not found or found.get("init_main_from_name", "").rpartition(".")[2] == "__main__":
            # There is no script, or it is a package's ``__main__``, which multiprocessing does not
            # import in a new process either.
            return
        try:
            with open(sys.modules["__main__"].__file__ or "", "rb") as file:
                tree = ast.parse(text := file.read())
        except (OSError, AttributeError, SyntaxError, ValueError) as error:
            is_missing = isinstance(error, OSError) and "init_main_from_path" in found
            self.script = Script({} if is_missing else found)
            return
        bindings = set(_bindings(tree, False))
        above = {name for name, is_below, _ in bindings if not is_below}
        self._below_guard = {name for name, *how in bindings if all(how) or name not in above}
        has_guard = asks_for_name(tree)
        if has_guard or not has_cloudpickle():
            path = found.get("init_main_from_path") or os.path.abspath(file.name)
            self.script = Script(found, path, text)
            self.script_globals = ScriptGlobals(tree)
        if self.script.imports and not has_guard:
            self.hint = ": put what the script does under  if __name__ == '__main__':"

    def _keeps_above_guard(self, kinds: tuple[type, ...]) -> bool:
        main = vars(sys.modules["__main__"]).copy()
        return any(issubclass(type(main[name]), kinds) for name in main.keys() - self._below_guard)

    def is_known(self, definition: Any) -> bool:
        name = definition.__qualname__.partition(".")[0]
        if self.script.imports:
            return name not in self._below_guard
        return self._inherited.get(name, self) is vars(sys.modules["__main__"]).get(name)

    def take_function(self, function: Any) -> MapFunction:
        """Pickle the function of a ``map``."""
        references = References(self._modules, None, self)
        references.objects, references.unlisted = [], self.initial.mutable
        # The objects come last, because pickling the rest fills their list.
        value = with_script_values(function, references), references.objects
        message = message_of(self.pickled(value, references))
        is_stateless = issubclass(type(function), pickling.DEFINITIONS)
        is_kept = (references.is_by_value or is_stateless) and not references.handles
        objects = [function, *references.objects]
        places = {id(one): place for place, one in enumerate(objects)}
        taken = MapFunction(message, is_kept, self, objects, places, references.handles)
        taken.is_by_value = references.is_by_value
        return taken

    def take_call(self, job: Any, calls_ahead: int) -> PickledCall:
        """Pickle a function with its arguments. ``calls_ahead`` is 0 if the call need not wait."""
        function = map_function.get()
        function = function if function and function.sender is self else None
        references = References(self._modules, function, self)
        value, latest, arguments = job, self._latest_arguments, (*job[1], *job[2].values())
        if latest:
            # Put repeated arguments first, so that their part of the pickle has the same bytes.
            value = Deferred(second, (job[0], [one for one in arguments if id(one) in latest]), job)
        parts = self.pickled(value, references)
        pickled = kept(parts, calls_ahead) if calls_ahead else message_of(parts)
        has_blocks = type(pickled) is list
        self._latest_arguments = {id(one): one for one in arguments} if has_blocks else {}
        return PickledCall(pickled, function, references.handles)

    def pickled(self, value: Any, references: Any = None) -> Parts:
        cloudpickle = sys.modules.get("cloudpickle")
        may_go_by_name = not self.script.imports and not self.is_for_joblib
        if cloudpickle and may_go_by_name and cloudpickle.list_registry_pickle_by_value():
            return parts_of(partial(self.by_value, references), value)
        return super().pickled(value, references)

    def by_value(self, references: Any, file: Any, take_buffer: Any) -> Any:
        if references is None:
            return CallPickler(file, take_buffer, self, None)
        references.begin_by_value()
        kind = WatchingPickler if self.initial.mutable else CallPickler
        pickler = kind(file, take_buffer, self, self.initial)
        pickler.references = references
        return pickler

    def dumps_initializer(self, value: Any) -> Message:
        """Pickle the workers' initializer and its arguments.

        ``dumps`` first tries to pickle by name, and pickles again by value if that fails. The
        initializer is pickled only once, because pickling it has a side effect: file descriptors
        among its arguments are registered to be passed to the new process.
        """
        if value is None or not has_cloudpickle():
            return self.dumps(value)
        sender = copy(self)
        # The joblib backend uses the reducers of loky, joblib's default pool. They cannot pickle
        # multiprocessing's shared ``Value`` and ``Array``, so add multiprocessing's own reducers
        # for these.
        if self.is_for_joblib:
            sender.reducers = _reducers_for_shared_values() | sender.reducers
        return message_of(parts_of(partial(sender.by_value, None), value))


def how_to_import_main() -> dict[str, str]:
    """Return how multiprocessing would have a new process import the main module."""
    main, name = sys.modules["__main__"], type("Name", (str,), {})()
    is_importable = getattr(main, "__spec__", None) or getattr(main, "__file__", None)
    data = spawn.get_preparation_data(name)
    found = {key: data[key] for key in _KEYS_OF_MAIN if key in data}
    with assumption(
        "multiprocessing does not prepare a new process as the Executor expects"
    ) as check:
        # A worker's setup code is pickled as part of its process name, so the name object must be
        # passed on unchanged.
        check(data["name"] is name)
        check(found or not is_importable)
        check(all(alias in sys.modules for alias in MAIN_NAMES))
    return found


def _reducers_for_shared_values() -> Reducers:
    reducers = pickling.reducers_of_multiprocessing().items()
    modules = "multiprocessing.sharedctypes", "multiprocessing.heap"
    return {kind: one for kind, one in reducers if getattr(one, "__module__", "") in modules}


def _is_marimo_notebook() -> bool:
    """Return True if ``__main__`` is the namespace in which marimo runs the cells of a notebook.

    That namespace looks like a script that workers can import: it has the path of the notebook's
    file, and the file has a main guard. But importing the file runs no cell, so workers would lack
    the notebook's functions.

    The namespace is recognized by having no loader, and by containing the name ``__builtin__``.
    Both are also true when IPython runs a script. IPython is excluded, because it runs the whole
    file, just as an import does.
    """
    main = vars(sys.modules["__main__"])
    return "__builtin__" in main and main.get("__loader__") is None and "get_ipython" not in main


def _bindings(node: ast.AST, is_below: bool) -> Iterator[tuple[str, bool, bool]]:
    """Yield each top-level name of a script with two flags: whether it is defined under ``if
    __name__ == "__main__"``, and whether it is a function or class."""
    if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef | ast.ClassDef):
        yield node.name, is_below, True
    elif isinstance(node, ast.Name) and isinstance(node.ctx, ast.Store):
        yield node.id, is_below, False
    else:
        is_below |= isinstance(node, ast.If) and asks_for_name(ast.If(node.test, [], []))
        for child in ast.iter_child_nodes(node):
            yield from _bindings(child, is_below)
