"""How many workers a pool has if the user names no number."""

import os


def default_worker_count(*, is_alone: bool) -> int:
    """Return the number for a pool. A pool that is alone has a worker for each CPU."""
    return usable_cpus() if is_alone else 1


def usable_cpus() -> int:
    """Return the number of CPUs that this process may use: its affinity, and the quota of its
    container or service rounded up."""
    from balancer.config.cpu_quota import quota_cpus  # The balancer and commands do not need it.

    cpus = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
    return min(cpus, quota_cpus() or cpus)
