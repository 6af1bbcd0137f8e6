"""Read the CPU quota of this process from its control groups, version 1 or 2 (cgroups(7))."""

import os
import re
from collections.abc import Iterator
from pathlib import Path

_USUAL_MOUNTS = ("sys/fs/cgroup", "sys/fs/cgroup/cpu")


def quota_cpus(root: Path = Path("/")) -> int | None:
    """Return the smallest quota of our group and its ancestors in CPUs, rounded up. Return None if
    there is none. ``root`` has the directories proc and sys."""
    groups = [*_groups(root)] or [root / mount for mount in _USUAL_MOUNTS]
    return min(filter(None, map(_quota_of, groups)), default=None)


def _groups(root: Path) -> Iterator[Path]:
    """Yield the directories of our groups and of their visible ancestors."""
    own = _own_groups(root)
    for kind, top, mount in _mounts(root):
        if kind not in own:
            continue
        # A container may have only its own part of the hierarchy mounted.
        is_below = own[kind].is_relative_to(top) and ".." not in own[kind].parts
        below = own[kind].relative_to(top) if is_below else Path()
        for group in (below, *below.parents):
            yield root / mount.lstrip("/") / group


def _own_groups(root: Path) -> dict[str, Path]:
    """Return our groups that can limit the CPU, by the type of their file system."""
    groups = {}
    for controllers, path in re.findall(r"^\d+:(.*?):(.*)", _read(root / "proc/self/cgroup"), re.M):
        if not controllers:
            groups["cgroup2"] = Path(path)
        elif "cpu" in controllers.split(","):
            groups["cgroup"] = Path(path)
    return groups


def _mounts(root: Path) -> Iterator[tuple[str, str, str]]:
    """Yield the type, the top group and the mount point of each hierarchy with CPU quotas."""
    line = r"^\S+ \S+ \S+ (\S+) (\S+) .* - (cgroup2?) \S* (\S+)"
    for top, mount, kind, options in re.findall(line, _read(root / "proc/self/mountinfo"), re.M):
        if kind == "cgroup2" or "cpu" in options.split(","):
            yield kind, _unescape(top), _unescape(mount)


def _unescape(path: str) -> str:
    return re.sub(r"\\([0-7]{3})", lambda found: chr(int(found[1], 8)), path)


def _quota_of(group: Path) -> int | None:
    files = ("cpu.max", "cpu.cfs_quota_us", "cpu.cfs_period_us")
    try:
        quota_us, period_us = map(int, " ".join(_read(group / file) for file in files).split())
        return max(1, -(-quota_us // period_us)) if quota_us >= 0 else None
    except (ValueError, ZeroDivisionError):  # no file, or "max"
        return None


def _read(path: Path) -> str:
    try:
        return os.fsdecode(path.read_bytes())
    except OSError:
        return ""
