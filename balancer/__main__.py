"""The command ``failover-cluster``, and ``python -m balancer``, which is the same program."""

# PYTHON_ARGCOMPLETE_OK

import os
import sys


def run() -> int:
    """Run the command line, and return the exit code."""
    try:
        if "_ARGCOMPLETE" in os.environ:  # the user has pressed Tab in a shell
            from balancer.cli.completion import complete

            return complete()
        from balancer.cli.main import main

        return main(sys.argv[1:])
    except KeyboardInterrupt:  # Ctrl-C came before the program had set up its own handling
        return 130


if __name__ == "__main__":
    # ``python -m`` puts the working directory first on the path. A project's own ``queue.py`` or
    # ``secrets.py`` would then hide the module of the standard library from this program.
    if not sys.flags.safe_path:
        del sys.path[0]
    sys.exit(run())
