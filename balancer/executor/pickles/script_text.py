"""Import the program's script in a worker, from the text that it had at the Executor's first call.

So an edit for the next run reaches no replacement worker, and a Dask machine needs no such file.
"""

import linecache
import sys
from contextlib import suppress
from importlib import import_module
from importlib.abc import SourceLoader
from importlib.machinery import ModuleSpec
from importlib.util import decode_source, module_from_spec
from io import StringIO
from multiprocessing import current_process, spawn
from typing import Any, NamedTuple

from balancer.system.own_modules import MAIN_NAMES


class Script(NamedTuple):
    """The main module that workers import."""

    imports: dict[str, str]
    """How ``spawn.prepare`` would import it. This is empty if workers must not."""
    path: str = ""
    text: bytes = b""
    """This is empty if the file cannot be read, as in a zip archive."""


class _Loader(SourceLoader):
    def __init__(self, script: Script) -> None:
        self._script = script

    def get_filename(self, fullname: str) -> str:
        return self._script.path

    def get_data(self, path: str) -> bytes:
        if path == self._script.path:
            return self._script.text
        # Any other path is a data file, which ``pkgutil.get_data`` may ask for. Read it from disk.
        with open(path, "rb") as file:
            return file.read()


def import_script(script: Script) -> None:
    """Import the script as ``spawn`` does: as ``__mp_main__``, which is also the main module."""
    # With this flag, multiprocessing refuses to start processes. Without it, a script that starts
    # workers outside its main guard would make each worker start further ones.
    process: Any = current_process()
    process._inheriting = True
    try:
        if script.text:
            _run_as_main(script)
        else:
            spawn.prepare(script.imports)
    finally:
        del process._inheriting


def _run_as_main(script: Script) -> None:
    name, loader = script.imports.get("init_main_from_name"), _Loader(script)
    if name and (package := name.rpartition(".")[0]):
        with suppress(ModuleNotFoundError):  # A Dask machine may have only the script.
            import_module(package)
    main = module_from_spec(ModuleSpec(name or "__mp_main__", loader, origin=script.path))
    main.__name__, main.__file__ = "__mp_main__", script.path
    if name is None:
        # A main module has a ``__spec__`` only if it was run with ``python -m``. If the script
        # starts processes of its own, multiprocessing uses ``__spec__`` to decide whether they
        # import the script by name or by path.
        main.__spec__ = None
    sys.modules.update(dict.fromkeys(MAIN_NAMES, main))
    # Tracebacks must show this text, too. An entry without a time is never read again.
    lines = StringIO(decode_source(script.text)).readlines()
    linecache.cache[script.path] = len(script.text), None, lines, script.path
    loader.exec_module(main)
