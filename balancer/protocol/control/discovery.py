"""Find the control socket of a cluster, even if the cluster was started with other environment
variables or another ``runtime_dir`` than this process has.

The socket lies in the cluster's runtime directory (``runtime_directory.py``).
"""

import os
import re
from collections.abc import Iterator
from pathlib import Path
lazy import pwd

from balancer.protocol.control.runtime_directory import CONTROL, path_of, usual_parents

_runtime_dir: str | None = None


def look_first_in(runtime_dir: str | None) -> None:
    """Make this process prefer the clusters that were started with this ``runtime_dir``."""
    global _runtime_dir
    _runtime_dir = runtime_dir


def control_paths(name: str) -> Iterator[Path]:
    """Yield the paths of this user's control sockets for a cluster name, the likeliest first."""
    for parent in dict.fromkeys((_runtime_dir, None, *usual_parents())):  # None is the default
        yield from _socket_if_ours(path_of(name, parent))
    for directory in _own_directories():
        if directory.name == name:
            yield from _socket_if_ours(directory)


def known_names() -> list[str]:
    """Return the names of this user's clusters, including killed ones that left a socket."""
    usual = (path.parent for path in path_of("x").parent.glob(f"*/{CONTROL}"))
    return sorted({directory.name for directory in (*usual, *_own_directories())})


def is_listening(name: str) -> bool:
    """Return True if Linux's table of Unix sockets lists a control socket of this user's cluster
    with this name. The table lists the socket even if its file has been removed."""
    return any(directory.name == name for directory in _own_directories())


def _own_directories() -> list[Path]:
    return [directory for directory, uid in listed_clusters() if uid == os.getuid()]


def listed_clusters() -> list[tuple[Path, int]]:
    """Return the runtime directory and the user id of each cluster in Linux's table of Unix
    sockets, which every user can read. A directory may be in another mount namespace, and so be
    invisible to this process."""
    try:
        table = os.fsdecode(Path("/proc/net/unix").read_bytes())
    except OSError:
        return []
    # The launcher binds its socket as control.new, and then renames the file. The table keeps the
    # name from the time of the bind.
    path = r"(/.*failover-cluster-([0-9]{1,10})/[^/\n]+)/control\.new"
    # The flags 00010000 mark a listening socket. Other entries are left out, because a cluster's
    # connections may stay open a little longer than it listens.
    found = re.findall(rf" 00010000 [^/\n]* {path}$", table, re.M)
    return [(Path(directory), int(uid)) for directory, uid in dict.fromkeys(found)]


def other_user_of(name: str) -> str | None:
    """Return the name of another user who runs a cluster of this name, or None. Outside Linux, the
    search has to look into the private directories of other users, so it succeeds only for root."""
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
    """Return the name of the user with this id. For a user without a name, return ``#UID``, a form
    that sudo accepts."""
    try:
        return pwd.getpwuid(uid).pw_name
    except KeyError:
        return f"#{uid}"


def _socket_if_ours(directory: Path) -> list[Path]:
    """Return a list with the path of the directory's control socket. Return an empty list if the
    socket is missing, or if another user owns it, the link to it, or the parent directory."""
    path = directory / CONTROL
    try:
        owners = {status.st_uid for status in (directory.parent.lstat(), path.lstat(), path.stat())}
    except OSError:
        return []
    return [path] if owners == {os.getuid()} else []
