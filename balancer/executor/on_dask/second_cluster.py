"""Keep an Executor's worker from creating a Dask cluster while it imports the user's code.

If importing that code creates a cluster, every worker would create another one, and with a job
scheduler such as Slurm, submit jobs of its own. The usual case is avoided elsewhere: workers do not
import a script that keeps its cluster in a global. But the cluster may also be created in another
module, or be stored inside an object. This module makes such an import fail.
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
    "{} creates a Dask cluster when it is imported, so each worker would create another: create "
    "the cluster in your script, under  if __name__ == '__main__':"
)


def forbid_at_import() -> None:
    """From now on, making a Dask cluster during an import raises RuntimeError."""
    if _MODULE in sys.modules:
        _guard(sys.modules[_MODULE])
    else:
        # Most workers never import Dask, so do not import it here. Install a hook instead, which
        # patches Dask's Cluster class if its module is ever imported.
        sys.meta_path.insert(0, _ClusterFinder())


class _ClusterFinder:
    """An import hook that patches the base class of Dask's clusters with ``_guard``, as soon as the
    module of that class has been imported."""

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
        # Drop the outermost frame. It is the top-level code of the worker process itself, and would
        # be mistaken for an import.
        *frames, _ = (frame.f_code for frame, _ in walk_stack(sys._getframe()))
        if importing := [code.co_filename for code in frames if code.co_name == "<module>"]:
            raise RuntimeError(REFUSAL.format(importing[0]))
        initialize(*arguments, **keywords)

    module.Cluster.__init__ = guarded
