"""Find the control socket of a cluster, also if it was started in another environment."""

import os
import re
from collections.abc import Iterator
from pathlib import Path

from balancer.control.runtime_directory import CONTROL, control_path, path_of, usual_parents

_runtime_dir: str | None = None


def look_first_in(runtime_dir: str | None) -> None:
    """Make this process prefer the clusters that were started with this ``runtime_dir``."""
    global _runtime_dir
    _runtime_dir = runtime_dir


def control_paths(name: str) -> Iterator[Path]:
    """Yield the possible control socket paths of this user's named cluster, the likeliest first."""
    if _runtime_dir is not None:
        yield from _socket_if_ours(path_of(name, _runtime_dir))
    yield control_path(name)
    for parent in usual_parents():
        yield from _socket_if_ours(path_of(name, parent))
    for directory in _own_directories():
        if directory.name == name:
            yield from _socket_if_ours(directory)


def known_names() -> list[str]:
    """Return the names of this user's clusters, including killed ones that left a socket."""
    usual = (path.parent for path in path_of("x").parent.glob(f"*/{CONTROL}"))
    return sorted({directory.name for directory in (*usual, *_own_directories())})


def is_listening(name: str) -> bool:
    """Return True if Linux lists a control socket of this user's named cluster. Its file may be
    missing."""
    return any(directory.name == name for directory in _own_directories())


def _own_directories() -> list[Path]:
    return [directory for directory, uid in listed_clusters() if uid == os.getuid()]


def listed_clusters() -> list[tuple[Path, int]]:
    """Return the directory and user id of each cluster in Linux's table of Unix sockets, which
    every user can read. The directory may be in another mount namespace."""
    try:
        table = os.fsdecode(Path("/proc/net/unix").read_bytes())
    except OSError:
        return []
    # The table has the name that a socket was bound to, before it was renamed.
    path = r"(/.*failover-cluster-([0-9]{1,10})/[^/\n]+)/control\.new"
    # These flags mark a listening socket. Its connections may stay open a little longer.
    found = re.findall(rf" 00010000 [^/\n]* {path}$", table, re.M)
    return [(Path(directory), int(uid)) for directory, uid in dict.fromkeys(found)]


def other_user_of(name: str) -> str | None:
    """Return the name of another user who runs a cluster of this name, or None. Outside Linux, only
    root finds one."""
    for directory, uid in listed_clusters():
        if directory.name == name and uid != os.getuid():
            return user_name(uid)
    own = path_of(name)
    for of_user in own.parents[1].glob("failover-cluster-*"):
        if of_user != own.parent and os.path.isdir(of_user / name):
            return user_name(of_user.stat().st_uid)
    return None


def hidden_directory_of(name: str) -> Path | None:
    """Return a running cluster's runtime directory if this process cannot see it, else None."""
    hidden = (one for one in _own_directories() if one.name == name and not os.path.exists(one))
    return next(hidden, None)


def user_name(uid: int) -> str:
    """Return the user's name, or ``#UID``, which sudo accepts, if the user has none."""
    import pwd

    try:
        return pwd.getpwuid(uid).pw_name
    except KeyError:
        return f"#{uid}"


def _socket_if_ours(directory: Path) -> list[Path]:
    """Return the directory's control socket in a list, which is empty if another user owns it."""
    try:
        owners = {path.lstat().st_uid for path in (directory.parent, directory / CONTROL)}
    except OSError:
        return []
    return [directory / CONTROL] if owners == {os.getuid()} else []
