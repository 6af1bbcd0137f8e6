"""Find the name by which a worker process can import a handler of this process."""

import sys
from collections.abc import Callable
from pathlib import Path
from typing import Any


def name_of(handler: str | Callable[..., Any]) -> str:
    """Return the handler's name as ``module:attribute``. Raise ValueError if it has no name by
    which a worker could import it. A text is returned unchecked."""
    if isinstance(handler, str):
        return handler
    path = getattr(handler, "__qualname__", "")
    kind = type(handler)
    if not path and kind.__module__.partition(".")[0] not in sys.stdlib_module_names:
        raise ValueError(
            f"worker processes cannot import an instance: pass the class {kind.__name__}, or a "
            "class of your own that loads the object in setup()"
        )
    if not path or "<" in path or not getattr(handler, "__module__", None):
        raise ValueError(
            f"{handler!r} has no name to import it by: define a function in a module, or run this "
            "one with balancer.Executor"
        )
    return f"{_module_of(handler)}:{path}"


def _module_of(handler: Callable[..., Any]) -> str:
    if handler.__module__ != "__main__":
        return handler.__module__
    main = sys.modules["__main__"]
    if main.__spec__ is not None:
        return main.__spec__.name
    file = Path(getattr(main, "__file__", None) or "")
    if not file.stem.isidentifier() or not file.is_file():
        raise ValueError(
            f"worker processes cannot import {handler.__qualname__!r} from a prompt, a notebook or "
            "a file whose name is no module name: define it in a module and import it from there, "
            "or run it with balancer.Executor"
        )
    return file.stem


def share_script(spec: str) -> None:
    """Make an import of the handler's module return the running script, if the handler is defined
    there. Otherwise the script would be imported a second time, and that copy would have its own
    classes, whose objects never equal those of the caller.
    """
    main, module = sys.modules["__main__"], spec.partition(":")[0]
    file = Path(getattr(main, "__file__", None) or "")
    if module == (main.__spec__.name if main.__spec__ else file.stem):
        sys.modules.setdefault(module, main)


def refuse_during_import() -> None:
    """Raise UnguardedScript if a worker is importing the user's script, which would otherwise start
    clusters without end."""
    handler_import = sys.modules.get("balancer.worker.loading.handler_import")
    if handler_import is not None and handler_import.is_importing:
        raise handler_import.UnguardedScript(
            "each worker process imports this script, which would start another cluster: in a web "
            "application, start the cluster in its lifespan function; otherwise put what "
            "the script does under  if __name__ == '__main__':"
        )
