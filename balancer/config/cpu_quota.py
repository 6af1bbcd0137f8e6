"""Read the CPU quota of this process from its control groups, version 1 or 2 (cgroups(7))."""

import os
import re
from collections.abc import Iterator
from os.path import join  # pathlib would delay the start of an Executor

_USUAL_MOUNTS = ("sys/fs/cgroup", "sys/fs/cgroup/cpu")


def quota_cpus(root: str | os.PathLike[str] = "/") -> int | None:
    """Return the smallest quota of our group and its ancestors in CPUs, rounded up. Return None if
    there is none. ``root`` has the directories proc and sys."""
    groups = [*_groups(os.fspath(root))] or [join(root, mount) for mount in _USUAL_MOUNTS]
    return min(filter(None, map(_quota_of, groups)), default=None)


def _groups(root: str) -> Iterator[str]:
    """Yield the directories of our groups and of their visible ancestors."""
    own = _own_groups(root)
    for kind, top, mount in _mounts(root):
        if kind not in own:
            continue
        # A container may have only its own part of the hierarchy mounted.
        path, hidden = (re.findall("[^/]+", one) for one in (own[kind], top))
        below = path[len(hidden) :] if path[: len(hidden)] == hidden and ".." not in path else []
        for depth in range(len(below) + 1):
            yield join(root, mount.lstrip("/"), *below[:depth])


def _own_groups(root: str) -> dict[str, str]:
    """Return our groups that can limit the CPU, by the type of their file system."""
    groups = {}
    lines = _read(join(root, "proc/self/cgroup"))
    for controllers, path in re.findall(r"^\d+:(.*?):(.*)", lines, re.M):
        if not controllers:
            groups["cgroup2"] = path
        elif "cpu" in controllers.split(","):
            groups["cgroup"] = path
    return groups


def _mounts(root: str) -> Iterator[tuple[str, str, str]]:
    """Yield the type, the top group and the mount point of each hierarchy with CPU quotas."""
    line = r"^\S+ \S+ \S+ (\S+) (\S+) .* - (cgroup2?) \S* (\S+)"
    mounts = _read(join(root, "proc/self/mountinfo"))
    for top, mount, kind, options in re.findall(line, mounts, re.M):
        if kind == "cgroup2" or "cpu" in options.split(","):
            yield kind, _unescape(top), _unescape(mount)


def _unescape(path: str) -> str:
    return re.sub(r"\\([0-7]{3})", lambda found: chr(int(found[1], 8)), path)


def _quota_of(group: str) -> int | None:
    files = ("cpu.max", "cpu.cfs_quota_us", "cpu.cfs_period_us")
    try:
        text = " ".join(_read(join(group, file)) for file in files)
        quota_us, period_us = map(int, text.split())
        return max(1, -(-quota_us // period_us)) if quota_us >= 0 else None
    except (ValueError, ZeroDivisionError):  # no file, or "max"
        return None


def _read(path: str) -> str:
    try:
        with open(path, "rb") as file:
            return os.fsdecode(file.read())
    except OSError:
        return ""
