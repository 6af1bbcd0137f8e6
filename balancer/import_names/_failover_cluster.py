"""Start the command ``failover-cluster``, and help Python to find ``workers`` and ``run_cluster``.

The installer copies this file to the top of site-packages. It is outside the package ``balancer``,
so it can be imported even if a user's project has its own ``balancer``. Every Python of the
environment calls ``install`` at its start, because of ``zz_failover_cluster.pth`` or, from Python
3.15 on, ``zz_failover_cluster.start``.
"""

import os
import sys
from itertools import takewhile


def run() -> int:
    """Run the command with the installed ``balancer``, not a project's. Return the exit code."""
    try:
        places = [os.path.dirname(os.path.abspath(__file__)), *sys.path]
        sys.path.insert(0, next(filter(_has_package, places)))
        import balancer  # noqa: F401

        # Take the directory off the front of the path again. It may be site-packages, where a
        # module with the name of a standard module would hide the standard one.
        del sys.path[0]
        from balancer.cli.main import main

        return main(sys.argv[1:])
    except KeyboardInterrupt:  # Ctrl-C came before the program had set up its own handling
        return 130


def install() -> None:
    """Add import hooks for the names ``workers`` and ``run_cluster`` to ``sys.meta_path``."""
    if any(isinstance(finder, _OlderNames) for finder in sys.meta_path):
        return  # In a virtual environment, Python reads each .pth file twice.
    sys.meta_path.append(_OlderNames())  # type: ignore[arg-type]
    # If the package is not beside this file, this is an editable install.
    if not _has_package(os.path.dirname(__file__)):
        sys.meta_path.insert(0, _ProjectFolders())  # type: ignore[arg-type]


class _ProjectFolders:
    """An import finder that prefers the ``tests`` and ``workers`` of a user's project to ours.

    After an editable install, our checkout is on ``sys.path``, and it has packages with these two
    names. Python prefers a regular package to a folder without ``__init__.py``, even if that folder
    is earlier on the path. So this finder searches only the entries before our checkout.
    """

    def find_spec(self, name: str, *_: object) -> object:
        if name not in ("tests", "workers"):
            return None
        return _find(name, list(takewhile(lambda place: not _is_checkout(place), sys.path)))


class _OlderNames:
    """The last finder that Python asks. It looks for ``workers`` and ``run_cluster`` in the folder
    ``balancer/import_names``. If a project's own ``balancer`` hides ours, it also supplies a
    ``balancer.client`` that explains the problem."""

    def find_spec(self, name: str, *_: object) -> object:
        if name not in ("workers", "run_cluster", "balancer.client"):
            return None
        places = filter(_has_package, sys.path)
        return _find(name, [os.path.join(place, "balancer", "import_names") for place in places])


def _find(name: str, places: list[str]) -> object:
    # Imported only here, because every Python of the environment loads this file at its start.
    from importlib.machinery import PathFinder

    return PathFinder.find_spec(name, places)


def _has_package(place: str) -> bool:
    """Return True if this directory contains our package ``balancer``. That is true of a checkout,
    and of site-packages unless the install is editable."""
    return os.path.exists(os.path.join(place, "balancer", "import_names", "__init__.py"))


def _is_checkout(place: str) -> bool:
    return _has_package(place) and os.path.exists(os.path.join(place, "run_cluster.py"))
