"""The environment variables of the processes that run user code."""

import os
from collections.abc import Mapping

from balancer.config.cluster import Config
from balancer.config.options import OPTIONS
from balancer.config.pools import Pool
from balancer.config.worker_count import usable_cpus

_KEPT = ("name", "bind", "config", "runtime_dir")
"""With these options, a command that a handler runs finds the cluster."""
_REMOVED = {"CLUSTER_HANDLERS", *(one.variable for one in OPTIONS if one.name not in _KEPT)}
NUMEXPR_THREADS_MAX = 64
"""NumExpr refuses more by default."""


def worker_environment(config: Config, pool: Pool, number: int) -> dict[str, str]:
    """Return the environment of the pool's worker with this number, counted from 1."""
    inherited = {name: value for name, value in os.environ.items() if name not in _REMOVED}
    chosen = inherited | pool.variables_of(number) | {"WORKER_NUMBER": str(number)}
    return with_thread_limits(chosen, sum(one.workers for one in config.pools))


def environments_by_handler(config: Config) -> dict[str, dict[str, str]]:
    """Return the environment of the first worker of each handler."""
    pools = reversed(config.pools)
    return {pool.handler: worker_environment(config, pool, 1) for pool in pools if pool.handler}


def with_thread_limits(environment: Mapping[str, str], workers: int) -> dict[str, str]:
    """Return the environment with one worker's share of the cores as the threads of numeric
    libraries. Numbers that it has already are kept."""
    # The libraries follow this variable only while their own ones are not set.
    if environment.get("OMP_NUM_THREADS"):
        return dict(environment)
    threads = max(1, usable_cpus() // max(1, workers))
    names = ("OMP_NUM_THREADS", "MKL_NUM_THREADS", "OPENBLAS_NUM_THREADS", "VECLIB_MAXIMUM_THREADS")
    limits = dict.fromkeys(names, str(threads))
    return limits | {"NUMEXPR_NUM_THREADS": str(min(threads, NUMEXPR_THREADS_MAX)), **environment}
