"""Start the HTTP gateway. The launcher runs this as ``python -m balancer.web.gateway``."""

import sys

from balancer.web.server_process import run
lazy from balancer.web.gateway.web_server import serve

if __name__ == "__main__":
    sys.exit(run("http", lambda: serve))
