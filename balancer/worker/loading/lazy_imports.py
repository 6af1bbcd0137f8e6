"""Run the lazy imports of the user's own modules before the worker is ready.

Otherwise the first request would run them. They would count towards its time limit, and a class
that they register would be unknown when that request is decoded. Libraries keep their lazy imports,
because many of them defer what few programs need.
"""

import sys
from collections import deque
from collections.abc import Callable
from functools import partial
from importlib import import_module

from balancer.system.own_modules import MAIN_NAMES, is_own, lazy_imports_of
from balancer.worker.loading.handler_import import attempting_import

_packages: set[str] = set()
"""The handler's package, which is the user's own even if it is installed like a library."""
_pending: deque[Callable[[], object]] = deque()
"""The imports that are still to run."""
_submodules: set[str] = set()
"""The names in statements such as ``lazy import a.b``. The global ``a`` does not import them."""
_seen = {*MAIN_NAMES}
"""The modules that have been searched, and those that were loaded before any user code."""


def watch(spec: str) -> None:
    """Prepare for the import of the handler or application with this name."""
    _packages.add(spec.partition(":")[0].partition(".")[0])
    _seen.update(sys.modules)
    earlier = sys.get_lazy_imports_filter()

    def note(importer: str | None, name: str, members: tuple[str, ...] | None) -> bool:
        is_new_submodule = "." in name and not members and name not in _submodules
        if is_new_submodule and _is_of_user(importer or ""):
            _submodules.add(name)
            _pending.append(partial(import_module, name))
        return earlier is None or earlier(importer, name, members)

    sys.set_lazy_imports_filter(note)
    # Give the user's code the mode of PYTHON_LAZY_IMPORTS=all, which ``run_module`` has undone.
    if sys.flags.lazy_imports == 1:  # type: ignore[attr-defined]
        sys.set_lazy_imports("all")


def finish() -> None:
    """Run the lazy imports that the user's modules have made so far, and those of the modules that
    this loads. An import that fails stays lazy, and fails again if it is used."""
    _search_new_modules()
    while _pending:
        with attempting_import():
            _pending.popleft()()
        _search_new_modules()


def _search_new_modules() -> None:
    for name in [name for name in sys.modules.copy() if name not in _seen]:
        _seen.add(name)
        if _is_of_user(name):
            _pending.extend(lazy_imports_of(sys.modules.get(name)))


def _is_of_user(module: str) -> bool:
    return str(module).partition(".")[0] in _packages or is_own(module)
