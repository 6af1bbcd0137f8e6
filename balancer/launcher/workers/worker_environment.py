"""The environment variables of the processes that run user code."""

import os

from balancer.config.cluster import Config
from balancer.config.options import OPTIONS
from balancer.config.pools import Pool
from balancer.config.worker_count import thread_limits

_KEPT = ("name", "bind", "config", "runtime_dir")
"""With these options, a command that a handler runs finds the cluster."""
_REMOVED = {"CLUSTER_HANDLERS", *(one.variable for one in OPTIONS if one.name not in _KEPT)}


def worker_environment(config: Config, pool: Pool, number: int) -> dict[str, str]:
    """Return the environment of the pool's worker with this number, counted from 1."""
    inherited = {name: value for name, value in os.environ.items() if name not in _REMOVED}
    chosen = inherited | pool.variables_of(number) | {"WORKER_NUMBER": str(number)}
    return chosen | thread_limits(chosen, sum(one.workers for one in config.pools))


def environments_by_handler(config: Config) -> dict[str, dict[str, str]]:
    """Return the environment of the first worker of each handler."""
    pools = reversed(config.pools)
    return {pool.handler: worker_environment(config, pool, 1) for pool in pools if pool.handler}
