"""Tell the user's own modules from libraries, and find their lazy imports."""

import sys
from collections.abc import Callable
from functools import partial
from types import LazyImportType, ModuleType
from typing import Any

MAIN_NAMES = ("__main__", "__mp_main__")


def is_own(module: str) -> bool:
    """Return True unless the module is of the standard library or of an installed package."""
    path = str(variables_of(sys.modules.get(module)).get("__file__"))
    top = str(module).partition(".")[0]
    is_installed = "/site-packages/" in path or "/dist-packages/" in path
    is_library = is_installed or top in sys.stdlib_module_names or top == "balancer"
    return module in MAIN_NAMES or not is_library


def variables_of(module: object) -> dict[str, Any]:
    """Return the globals of an entry of ``sys.modules``, which need not be a module. ``vars`` would
    run a module that ``importlib.util.LazyLoader`` has deferred."""
    is_module = issubclass(type(module), ModuleType)
    variables: dict[str, Any] = object.__getattribute__(module, "__dict__") if is_module else {}
    return variables


def lazy_imports_of(module: object) -> list[Callable[[], None]]:
    """Return a function for each lazy import of a module, which runs it and assigns its global.

    Reading the global would not do. After ``lazy from .draw import draw`` in a package, another
    import of the submodule ``draw`` replaces the lazy import by that submodule.
    """
    variables = variables_of(module)

    def run(name: str, lazy_import: LazyImportType) -> None:
        variables[name] = lazy_import.resolve()

    return [partial(run, *one) for one in [*variables.items()] if type(one[1]) is LazyImportType]
