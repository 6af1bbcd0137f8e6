"""Raise the limit of open files, often 256 or 1,024, and divide it among clients and workers."""

import errno
import resource

DESCRIPTORS_MAX = 1 << 20
"""The highest limit of open files that we set. Some containers allow a billion, and with such a
limit, a subprocess that closes every possible descriptor at its start would take minutes.
"""
DESCRIPTORS_PER_WORKER = 9
"""How many descriptors the balancer needs for each worker. No other process of the cluster needs as
many.
"""
OTHER_DESCRIPTORS = 64
UNSEEN_CONNECTIONS_MAX = 1100
"""How many connections libzmq may accept before the balancer can end the surplus ones."""
DESCRIPTORS_MIN = 34
"""How many descriptors the balancer needs on Linux for itself and two clients."""
DESCRIPTORS_PER_LINK_MIN = 4
"""How many descriptors libzmq keeps open on Linux for the balancer's connection to a worker."""

WORKERS_MIN = 256
"""Reserve descriptors for at least this many workers, because a reload of the configuration may add
workers.
"""

_MACOS_OPEN_MAX = 10_240
_WAYS_TO_RAISE = "ulimit -Hn, LimitNOFILE= in systemd, docker run --ulimit nofile="


def raise_descriptor_limit() -> int:
    """Raise the soft limit of open files as far as the system allows, up to DESCRIPTORS_MAX, and
    return it. Child processes inherit it.
    """
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft == resource.RLIM_INFINITY:
        return DESCRIPTORS_MAX
    wanted = min(hard, DESCRIPTORS_MAX)
    while wanted > soft:
        try:
            resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
            return wanted
        except ValueError, OSError:
            # macOS reports no hard limit, but refuses values above a limit of its kernel.
            wanted = max(wanted // 2, _MACOS_OPEN_MAX if wanted > _MACOS_OPEN_MAX else 0)
    return soft


def shortage_warning(limit: int, workers: int, option: str) -> str:
    """Return a warning if the limit of open files is too low for this many workers, or else "".
    ``option`` is the name of the flag or key that sets the number of workers, for the warning's
    text.
    """
    needed = DESCRIPTORS_PER_WORKER * workers + OTHER_DESCRIPTORS
    if limit >= needed:
        return ""
    return (
        f"the cluster may need {needed} open files, but the hard limit is {limit}: lower {option}, "
        f"or raise the limit ({_WAYS_TO_RAISE})"
    )


def has_room_for_links(count: int, has_mark: bool) -> bool:
    """Return True if the balancer can connect to this many local workers and still accept clients.
    ``has_mark`` says whether each link needs one more descriptor, for its worker's begun mark."""
    needed = DESCRIPTORS_MIN + count * (DESCRIPTORS_PER_LINK_MIN + has_mark)
    limit, _ = resource.getrlimit(resource.RLIMIT_NOFILE)
    return needed <= limit


def require_descriptors(for_workers: int = 0) -> None:
    """Raise the limit of open files. Raise OSError if it is still too low for a balancer that uses
    this many descriptors for its workers. Such a balancer could accept no client, or would abort in
    libzmq."""
    limit, needed = raise_descriptor_limit(), DESCRIPTORS_MIN + for_workers
    if limit < needed:
        raise OSError(
            errno.EMFILE,
            f"Too many open files: the balancer needs at least {needed} file descriptors, but the "
            f"hard limit is {limit}: raise the limit ({_WAYS_TO_RAISE})",
        )


def descriptors_for_clients(descriptors: int, workers: int) -> int:
    """Return how many of the balancer's descriptors its clients may use.

    The rest is reserved for workers, and for surplus connections. Otherwise clients could take all
    descriptors, and the balancer could not connect to a restarted worker until a client
    disconnects. The reserve is twice what the workers (at least WORKERS_MIN) need, because during a
    reload old and new workers are connected at the same time. Clients always get at least half of
    all descriptors.
    """
    for_workers = 2 * DESCRIPTORS_PER_WORKER * max(workers, WORKERS_MIN)
    return max(descriptors - for_workers - UNSEEN_CONNECTIONS_MAX, descriptors // 2)
