"""Start the HTTP gateway. The launcher runs this as ``python -m balancer.web.gateway``."""

import sys

from balancer.web.server_process import Serve, run


def _load() -> Serve:
    from balancer.web.gateway.web_server import serve

    return serve


if __name__ == "__main__":
    sys.exit(run("http", _load))
