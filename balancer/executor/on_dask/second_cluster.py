"""Keep a worker from making a Dask cluster while it imports the program's code.

Each worker would make one, and with a queue such as Slurm, submit jobs of its own. Workers do not
import a script that keeps its cluster in a global. But a cluster can also hide in another module or
inside an object, and then the worker's start must fail.
"""

import sys
from collections.abc import Sequence
from functools import wraps
from importlib.machinery import ModuleSpec, PathFinder
from traceback import walk_stack
from types import ModuleType
from typing import Any

_MODULE = "distributed.deploy.cluster"
REFUSAL = (
    "{} makes a Dask cluster when it is imported, so each worker would make one: make the cluster "
    "in your script, under  if __name__ == '__main__':"
)


def forbid_at_import() -> None:
    """From now on, making a Dask cluster during an import raises RuntimeError."""
    if _MODULE in sys.modules:
        _guard(sys.modules[_MODULE])
    else:
        sys.meta_path.insert(0, _ClusterFinder())  # most workers never import Dask


class _ClusterFinder:
    """An import hook that guards the base class of Dask's clusters as soon as it exists."""

    def find_spec(
        self, name: str, path: Sequence[str] | None, target: ModuleType | None = None
    ) -> ModuleSpec | None:
        spec = PathFinder.find_spec(name, path) if name == _MODULE else None
        if spec is not None and spec.loader is not None:
            run = spec.loader.exec_module

            def run_and_guard(module: ModuleType) -> None:
                run(module)
                _guard(module)

            spec.loader.exec_module = run_and_guard  # type: ignore[method-assign]
        return spec


def _guard(module: ModuleType) -> None:
    initialize = module.Cluster.__init__

    @wraps(initialize)
    def guarded(*arguments: Any, **keywords: Any) -> None:
        *frames, _ = (frame.f_code for frame, _ in walk_stack(sys._getframe()))  # without our main
        if importing := [code.co_filename for code in frames if code.co_name == "<module>"]:
            raise RuntimeError(REFUSAL.format(importing[0]))
        initialize(*arguments, **keywords)

    module.Cluster.__init__ = guarded
