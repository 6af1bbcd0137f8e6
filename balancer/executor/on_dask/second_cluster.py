"""Keep an Executor's worker from creating a Dask cluster while it imports the user's code.

If importing that code creates a cluster, every worker would create another one, and with a job
scheduler such as Slurm, submit jobs of its own. The usual case is avoided elsewhere: workers do not
import a script that keeps its cluster in a global. But the cluster may also be created in another
module, or be stored inside an object. This module makes such an import fail.
"""

import sys
from functools import wraps
from traceback import walk_stack
from types import ModuleType
from typing import Any

from balancer.system.import_hook import after_import

_MODULE = "distributed.deploy.cluster"
REFUSAL = (
    "{} creates a Dask cluster when it is imported, so each worker would create another: create "
    "the cluster in your script, under  if __name__ == '__main__':"
)


def forbid_at_import() -> None:
    """From now on, making a Dask cluster during an import raises RuntimeError."""
    # Most workers never import Dask, so do not import it here. Install a hook instead, which
    # patches Dask's Cluster class if its module is ever imported.
    after_import(_MODULE, lambda: _guard(sys.modules[_MODULE]))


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
