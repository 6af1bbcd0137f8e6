"""Run a module as a program: ``python -P run_module.py VERSION MODULE [ARGUMENTS]``.

This script makes sure that ``balancer`` means the package that contains this file, even if the
user's project has a module of that name or another copy is installed. ``python -m`` would need
PYTHONPATH for the same effect, and the subprocesses that user code starts would inherit that
variable.

VERSION is the parent's version of this package. The processes of a cluster must all have the same
version, so the script refuses to run if the package was upgraded on disk under a running parent.
"""

import importlib
import os
import runpy
import sys

EXIT_OTHER_VERSION = 113
"""The exit code of a child that has another version than its parent. Both must have the same value
for the parent to name the fix. User code is unlikely to exit with it."""
OTHER_VERSION = (
    "another version of failover-cluster was installed while this one was running: stop the "
    "cluster, your program, the command 'worker' or the Dask worker, and start it again"
)


def main() -> None:
    """Import the ``balancer`` package, then run the module that the command line names. If a
    shortage ends the module, print one line instead of a traceback."""
    # With PYTHON_LAZY_IMPORTS=all, this package's imports must still run where they stand.
    sys.set_lazy_imports("normal")
    root = os.path.abspath(os.path.join(__file__, "..", "..", "..", ".."))
    sys.path.insert(0, root)
    if importlib.import_module("balancer").__version__ != sys.argv[1]:
        print(f"error: {OTHER_VERSION}", file=sys.stderr)
        sys.exit(EXIT_OTHER_VERSION)
    # Move ``root`` behind the standard library again. It may be the site-packages folder, and an
    # installed package there could hide a standard module of the same name.
    del sys.path[0]
    if root not in sys.path:
        sys.path.append(root)
    del sys.argv[:2]
    from balancer.system.text.shortages import LAST_LINE_PREFIX, describe_shortage

    try:
        runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)
    except Exception as error:
        if shortage := describe_shortage(error):
            sys.exit(LAST_LINE_PREFIX + shortage)
        raise


if __name__ == "__main__":
    main()
