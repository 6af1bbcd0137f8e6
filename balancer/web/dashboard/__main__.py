"""Start the dashboard process. The launcher runs this as ``python -m balancer.web.dashboard``."""

import sys

from balancer.web.server_process import Serve, run


def _load() -> Serve:
    from balancer.web.dashboard.web_server import serve

    return serve


if __name__ == "__main__":
    sys.exit(run("dashboard", _load))
