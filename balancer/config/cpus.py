"""Count the usable CPUs, with cgroup quotas, for the default numbers of workers and threads."""

import os
from collections.abc import Mapping

from balancer.config.cgroups import cgroup_directories, read_file

THREAD_VARIABLES = (
    *("OMP_NUM_THREADS", "MKL_NUM_THREADS", "OPENBLAS_NUM_THREADS"),
    *("VECLIB_MAXIMUM_THREADS", "NUMEXPR_NUM_THREADS"),
)
NUMEXPR_THREADS_MAX = 64
"""The most threads that NumExpr accepts by default."""


def usable_cpus() -> int:
    """Return the number of CPUs that this process may use. That is the size of its CPU affinity
    mask, or the CPU quota of its container or service (rounded up) if the quota is lower."""
    cpus = os.process_cpu_count() or 1
    return min(cpus, quota_cpus() or cpus)


def thread_limits(environment: Mapping[str, str], workers: int) -> dict[str, str]:
    """Return the environment variables, such as OMP_NUM_THREADS, that limit the native threads of
    each worker to its share of the CPUs. Variables that ``environment`` already has are left out.
    If ``environment`` sets OMP_NUM_THREADS, the result is empty."""
    # The libraries obey OMP_NUM_THREADS only while their own variables, such as MKL_NUM_THREADS,
    # are unset. If the user has set OMP_NUM_THREADS, adding ours would override that choice.
    if environment.get("OMP_NUM_THREADS"):
        return {}
    threads = max(1, usable_cpus() // max(1, workers))
    limits = dict.fromkeys(THREAD_VARIABLES, threads)
    limits["NUMEXPR_NUM_THREADS"] = min(threads, NUMEXPR_THREADS_MAX)
    return {name: str(limit) for name, limit in limits.items() if name not in environment}


def quota_cpus(root: str | os.PathLike[str] = "/") -> int | None:
    """Return the lowest CPU quota of this process's cgroups, in CPUs and rounded up, or None if
    there is no quota. ``root`` is the directory that contains proc and sys."""
    groups = cgroup_directories("cpu", root)
    return min(filter(None, map(_quota_of, groups)), default=None)


def _quota_of(group: str) -> int | None:
    """Return the quota of the cgroup in this directory, in CPUs and rounded up, or None."""
    files = ("cpu.max", "cpu.cfs_quota_us", "cpu.cfs_period_us")
    try:
        text = " ".join(read_file(group, file) for file in files)
        quota_us, period_us = map(int, text.split())
        return max(1, -(-quota_us // period_us)) if quota_us >= 0 else None
    except ValueError, ZeroDivisionError:  # the files are missing, or the quota is "max"
        return None
