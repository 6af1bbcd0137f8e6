"""Find the cgroups of this process, whose files have the limits of its container or service."""

import os
import re
from collections.abc import Iterator
from os.path import join  # Not pathlib: importing it would delay the start of an Executor.

_USUAL_MOUNT = "sys/fs/cgroup"


def cgroup_directories(controller: str, root: str | os.PathLike[str] = "/") -> list[str]:
    """Return the directories whose limits apply to this process, for a controller such as ``cpu``
    or ``memory``. ``root`` is the directory that contains proc and sys."""
    usual = [join(root, _USUAL_MOUNT), join(root, _USUAL_MOUNT, controller)]
    return [*_groups(os.fspath(root), controller)] or usual


def read_file(directory: str, name: str) -> str:
    """Return the text of a file, or an empty string if it cannot be read."""
    try:
        with open(join(directory, name), "rb") as file:
            return os.fsdecode(file.read())
    except OSError:
        return ""


def _groups(root: str, controller: str) -> Iterator[str]:
    """Yield the directories of this process's cgroups and of their visible ancestors."""
    own = _own_groups(root, controller)
    for kind, top, mount in _mounts(root, controller):
        if kind not in own:
            continue
        # In a container, the mount may show only a subtree of the cgroup hierarchy, which begins at
        # `top`. So take `top` off the front of the cgroup's path.
        path, hidden = (re.findall("[^/]+", one) for one in (own[kind], top))
        below = path[len(hidden) :] if path[: len(hidden)] == hidden and ".." not in path else []
        for depth in range(len(below) + 1):
            yield join(root, mount.lstrip("/"), *below[:depth])


def _own_groups(root: str, controller: str) -> dict[str, str]:
    """Return the paths of this process's cgroups, by file system type (cgroup or cgroup2)."""
    groups = {}
    lines = read_file(root, "proc/self/cgroup")
    for controllers, path in re.findall(r"^\d+:(.*?):(.*)", lines, re.M):
        if not controllers:
            groups["cgroup2"] = path
        elif controller in controllers.split(","):
            groups["cgroup"] = path
    return groups


def _mounts(root: str, controller: str) -> Iterator[tuple[str, str, str]]:
    """Yield the type, root and mount point of each cgroup file system with this controller."""
    line = r"^\S+ \S+ \S+ (\S+) (\S+) .* - (cgroup2?) \S* (\S+)"
    mounts = read_file(root, "proc/self/mountinfo")
    for top, mount, kind, options in re.findall(line, mounts, re.M):
        if kind == "cgroup2" or controller in options.split(","):
            yield kind, _unescape(top), _unescape(mount)


def _unescape(path: str) -> str:
    """Decode the octal escapes with which mountinfo writes characters such as a space."""
    return re.sub(r"\\([0-7]{3})", lambda found: chr(int(found[1], 8)), path)
