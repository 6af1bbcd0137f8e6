"""The command line of a worker process."""

import signal
import sys

from balancer.config.cluster import Config

STOP_SIGNAL = signal.SIGRTMAX - 1 if sys.platform == "linux" else signal.SIGUSR2
"""Signal that tells a worker to stop. It is not SIGTERM, because a service manager sends that to
workers, too, and they are needed until the balancer has answered everything. Hardly any library
uses this one."""


def worker_arguments(
    config: Config, name: str, handler: str, endpoint: str, stream_path: str
) -> list[str]:
    """Return the arguments for ``balancer.worker``. The worker binds ``endpoint`` for ZeroMQ and
    ``stream_path`` for the Unix stream."""
    arguments = [handler, "--name", name, "--bind", endpoint, "--stream", stream_path]
    arguments.append("--balancer-can-kill")
    return [*arguments, "--stop-signal", str(int(STOP_SIGNAL)), *limit_arguments(config)]


def limit_arguments(config: Config) -> list[str]:
    """Return the arguments that tell a worker its limits."""
    arguments = ["--max-body", str(config.limits.max_body_bytes)]
    if config.max_requests is not None:
        arguments += ["--max-requests", str(config.max_requests)]
    if config.max_rss_bytes is not None:
        arguments += ["--max-rss", str(config.max_rss_bytes)]
    return arguments
