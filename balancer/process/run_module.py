"""Run a module as a program: ``python -P run_module.py MODULE [ARGUMENTS]``.

``balancer`` is the package that this file belongs to, even if the project has a module of that name
or another release is installed. ``python -m`` would need a PYTHONPATH for that, and what a handler
starts would inherit it.
"""

import importlib
import os
import runpy
import sys


def main() -> None:
    """Import the ``balancer`` package, then run the module that the command line names."""
    root = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
    sys.path.insert(0, root)
    importlib.import_module("balancer")
    # Installed packages may have modules that are called like some of the standard library.
    del sys.path[0]
    if root not in sys.path:
        sys.path.append(root)
    del sys.argv[0]
    runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)


if __name__ == "__main__":
    main()
