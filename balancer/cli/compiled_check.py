"""Check that modules compiled with mypyc are not out of date with their Python sources.

Python imports a compiled module in preference to its source, even if the source is newer. After an
edit or a ``git pull``, the old code would run without a warning. pyproject.toml lists the modules
that can be compiled.
"""

import os
import shlex
from collections.abc import Iterator
from importlib.machinery import EXTENSION_SUFFIXES
from importlib.util import find_spec

from balancer.text.run_and_install_commands import manual_page

_ROOT = os.path.abspath(os.path.join(os.path.dirname(__file__), "..", ".."))
_SHARED = "__mypyc"
"""The end of the name of mypyc's shared library, which has no source file."""


def is_used() -> bool:
    """Return True if this Python loads the package's modules as C extensions built by mypyc."""
    spec = find_spec("balancer.core.requests.queue")
    return spec is not None and (spec.origin or "").endswith(tuple(EXTENSION_SUFFIXES))


def complaint() -> str | None:
    """Return an error in one line if a compiled module does not match its source, else None.

    The dates of the files are compared, so a source that was replaced by an older file is not
    noticed.
    """
    for source, compiled in _compiled_sources():
        name = os.path.relpath(source, _ROOT)
        if not os.path.exists(source):
            return f"{name} is gone, but not what was compiled from it: {_what_to_do()}"
        if os.path.getmtime(compiled) < os.path.getmtime(source):
            return f"{name} has changed since it was compiled: {_what_to_do()}"
    return None


def _what_to_do() -> str:
    package = shlex.quote(os.path.join(_ROOT, "balancer"))
    page = manual_page("reference/performance.md")
    return f"compile again (see {page}), or find {package} -name '*.so' -delete"


def _compiled_sources() -> Iterator[tuple[str, str]]:
    """Yield each compiled module with the path where its source should be. Yield nothing for an
    installed package, because its sources do not change."""
    if not os.path.exists(os.path.join(_ROOT, "pyproject.toml")):
        return
    for directory, _, names in os.walk(os.path.join(_ROOT, "balancer")):
        for name in names:
            module = _module(name)
            if module and not module.endswith(_SHARED):
                yield os.path.join(directory, f"{module}.py"), os.path.join(directory, name)


def _module(name: str) -> str | None:
    """Return the module name if the file is an extension module for this Python, else None."""
    for suffix in EXTENSION_SUFFIXES:
        module = name.removesuffix(suffix)
        if module != name and "." not in module:
            return module
    return None
