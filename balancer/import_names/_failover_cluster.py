"""Start the command ``failover-cluster``, and help Python to find ``workers`` and ``run_cluster``.

An install puts this file beside the installed packages, where no ``balancer`` of a project can hide
it. ``zz_failover_cluster.pth``, or from Python 3.15 on ``zz_failover_cluster.start``, has every
Python of the environment call ``install``.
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

        # Installed packages may have modules that are called like some of the standard library.
        del sys.path[0]
        from balancer.cli.main import main

        return main(sys.argv[1:])
    except KeyboardInterrupt:  # before there was anything to stop
        return 130


def install() -> None:
    """Add import hooks for the names ``workers`` and ``run_cluster`` to ``sys.meta_path``."""
    if any(isinstance(finder, _OlderNames) for finder in sys.meta_path):
        return  # In a virtual environment, Python reads each .pth file twice.
    sys.meta_path.append(_OlderNames())  # type: ignore[arg-type]
    if not _has_package(os.path.dirname(__file__)):  # an editable install
        sys.meta_path.insert(0, _ProjectFolders())  # type: ignore[arg-type]


class _ProjectFolders:
    """An import finder that prefers a project's ``tests`` and ``workers`` to our checkout's.

    After an editable install, the checkout is on the path. Python would take its packages of these
    names, although the project comes first.
    """

    def find_spec(self, name: str, *_: object) -> object:
        if name not in ("tests", "workers"):
            return None
        return _find(name, list(takewhile(lambda place: not _is_checkout(place), sys.path)))


class _OlderNames:
    """A last-resort import finder for ``workers`` and ``run_cluster``, and for a
    ``balancer.client`` that a project hides."""

    def find_spec(self, name: str, *_: object) -> object:
        if name not in ("workers", "run_cluster", "balancer.client"):
            return None
        places = filter(_has_package, sys.path)
        return _find(name, [os.path.join(place, "balancer", "import_names") for place in places])


def _find(name: str, places: list[str]) -> object:
    from importlib.machinery import PathFinder  # Not before it is needed: every Python comes here.

    return PathFinder.find_spec(name, places)


def _has_package(place: str) -> bool:
    """Return True if the directory has all of ``balancer``, unlike in an editable install."""
    return os.path.exists(os.path.join(place, "balancer", "import_names", "__init__.py"))


def _is_checkout(place: str) -> bool:
    return _has_package(place) and os.path.exists(os.path.join(place, "run_cluster.py"))
