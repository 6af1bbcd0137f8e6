"""How many workers a pool has by default, and how many threads each of them gets."""

import os
from collections.abc import Mapping

NUMEXPR_THREADS_MAX = 64
"""NumExpr refuses more by default."""


def default_worker_count(*, is_alone: bool) -> int:
    """Return the number for a pool. A pool that is alone has a worker for each CPU."""
    return usable_cpus() if is_alone else 1


def usable_cpus() -> int:
    """Return the number of CPUs that this process may use: its affinity, and the quota of its
    container or service rounded up."""
    from balancer.config.cpu_quota import quota_cpus  # The balancer and commands do not need it.

    cpus = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
    return min(cpus, quota_cpus() or cpus)


def thread_limits(environment: Mapping[str, str], workers: int) -> dict[str, str]:
    """Return the variables that give numeric libraries one worker's share of the cores. Those that
    the environment has already are left out."""
    # The libraries follow this variable only while their own ones are not set.
    if environment.get("OMP_NUM_THREADS"):
        return {}
    threads = max(1, usable_cpus() // max(1, workers))
    names = ("OMP_NUM_THREADS", "MKL_NUM_THREADS", "OPENBLAS_NUM_THREADS", "VECLIB_MAXIMUM_THREADS")
    limits = dict.fromkeys(names, threads)
    limits["NUMEXPR_NUM_THREADS"] = min(threads, NUMEXPR_THREADS_MAX)
    return {name: str(limit) for name, limit in limits.items() if name not in environment}
