"""``python -m balancer``: the same program as ``failover-cluster``."""

import sys

if __name__ == "__main__":
    try:
        # ``python -m`` puts the working directory first on the path. A project's own ``queue.py``
        # or ``secrets.py`` would then hide the module of the standard library from this program.
        if not sys.flags.safe_path:
            del sys.path[0]
        from balancer.cli.main import main

        sys.exit(main(sys.argv[1:]))
    except KeyboardInterrupt:  # Ctrl-C came before the program had set up its own handling
        sys.exit(130)
