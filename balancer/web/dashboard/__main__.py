"""Start the dashboard process. The launcher runs this as ``python -m balancer.web.dashboard``."""

import sys

from balancer.web.server_process import run
lazy from balancer.web.dashboard.web_server import serve

if __name__ == "__main__":
    sys.exit(run("dashboard", lambda: serve))
