"""Count the usable CPUs, with cgroup quotas, for the default numbers of workers and threads."""

import os
import re
from collections.abc import Iterator, Mapping
from os.path import join  # Not pathlib: importing it would delay the start of an Executor.

THREAD_VARIABLES = (
    *("OMP_NUM_THREADS", "MKL_NUM_THREADS", "OPENBLAS_NUM_THREADS"),
    *("VECLIB_MAXIMUM_THREADS", "NUMEXPR_NUM_THREADS"),
)
NUMEXPR_THREADS_MAX = 64
"""The most threads that NumExpr accepts by default."""

_USUAL_MOUNTS = ("sys/fs/cgroup", "sys/fs/cgroup/cpu")


def usable_cpus() -> int:
    """Return the number of CPUs that this process may use. That is the size of its CPU affinity
    mask, or the CPU quota of its container or service (rounded up) if the quota is lower."""
    cpus = len(os.sched_getaffinity(0)) if hasattr(os, "sched_getaffinity") else os.cpu_count() or 1
    return min(cpus, quota_cpus() or cpus)


def thread_limits(environment: Mapping[str, str], workers: int) -> dict[str, str]:
    """Return the environment variables, such as OMP_NUM_THREADS, that limit the native threads of
    each worker to its share of the CPUs. Variables that ``environment`` already has are left out,
    and all are if it sets OMP_NUM_THREADS."""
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
    groups = [*_groups(os.fspath(root))] or [join(root, mount) for mount in _USUAL_MOUNTS]
    return min(filter(None, map(_quota_of, groups)), default=None)


def _groups(root: str) -> Iterator[str]:
    """Yield the directories of this process's cgroups and of their visible ancestors."""
    own = _own_groups(root)
    for kind, top, mount in _mounts(root):
        if kind not in own:
            continue
        # In a container, the mount may show only a subtree of the cgroup hierarchy, which begins at
        # `top`. So take `top` off the front of the cgroup's path.
        path, hidden = (re.findall("[^/]+", one) for one in (own[kind], top))
        below = path[len(hidden) :] if path[: len(hidden)] == hidden and ".." not in path else []
        for depth in range(len(below) + 1):
            yield join(root, mount.lstrip("/"), *below[:depth])


def _own_groups(root: str) -> dict[str, str]:
    """Return the paths of this process's CPU cgroups, by file system type (cgroup or cgroup2)."""
    groups = {}
    lines = _read(join(root, "proc/self/cgroup"))
    for controllers, path in re.findall(r"^\d+:(.*?):(.*)", lines, re.M):
        if not controllers:
            groups["cgroup2"] = path
        elif "cpu" in controllers.split(","):
            groups["cgroup"] = path
    return groups


def _mounts(root: str) -> Iterator[tuple[str, str, str]]:
    """Yield the type, root and mount point of each cgroup file system with CPU quotas."""
    line = r"^\S+ \S+ \S+ (\S+) (\S+) .* - (cgroup2?) \S* (\S+)"
    mounts = _read(join(root, "proc/self/mountinfo"))
    for top, mount, kind, options in re.findall(line, mounts, re.M):
        if kind == "cgroup2" or "cpu" in options.split(","):
            yield kind, _unescape(top), _unescape(mount)


def _unescape(path: str) -> str:
    """Decode the octal escapes with which mountinfo writes characters such as a space."""
    return re.sub(r"\\([0-7]{3})", lambda found: chr(int(found[1], 8)), path)


def _quota_of(group: str) -> int | None:
    """Return the quota of the cgroup in this directory, in CPUs and rounded up, or None."""
    files = ("cpu.max", "cpu.cfs_quota_us", "cpu.cfs_period_us")
    try:
        text = " ".join(_read(join(group, file)) for file in files)
        quota_us, period_us = map(int, text.split())
        return max(1, -(-quota_us // period_us)) if quota_us >= 0 else None
    except (ValueError, ZeroDivisionError):  # the files are missing, or the quota is "max"
        return None


def _read(path: str) -> str:
    try:
        with open(path, "rb") as file:
            return os.fsdecode(file.read())
    except OSError:
        return ""
