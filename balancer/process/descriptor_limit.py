"""Raise the limit of open files. Shells and systemd start a program with 256 or 1,024."""

import resource

DESCRIPTORS_MAX = 1 << 20
"""Some containers allow a billion. A program that closes every possible descriptor at its start
would then take minutes."""
DESCRIPTORS_PER_WORKER = 9
"""In the balancer, which needs the most."""
OTHER_DESCRIPTORS = 64
_MACOS_OPEN_MAX = 10_240


def raise_descriptor_limit() -> int:
    """Raise the soft limit of open files as far as the system allows, and return it. Child
    processes inherit it."""
    soft, hard = resource.getrlimit(resource.RLIMIT_NOFILE)
    if soft == resource.RLIM_INFINITY:
        return DESCRIPTORS_MAX
    wanted = DESCRIPTORS_MAX if hard == resource.RLIM_INFINITY else min(hard, DESCRIPTORS_MAX)
    while wanted > soft:
        try:
            resource.setrlimit(resource.RLIMIT_NOFILE, (wanted, hard))
            return wanted
        except (ValueError, OSError):
            # macOS reports no hard limit, but refuses values above a limit of its kernel.
            wanted = max(wanted // 2, _MACOS_OPEN_MAX if wanted > _MACOS_OPEN_MAX else 0)
    return soft


def shortage_warning(limit: int, workers: int) -> str:
    """Return a warning if the limit of open files is too low for the workers, else an empty
    text."""
    needed = DESCRIPTORS_PER_WORKER * workers + OTHER_DESCRIPTORS
    if limit >= needed:
        return ""
    return (
        f"the cluster may need {needed} open files, but the hard limit is {limit}: lower "
        "--workers, or raise it (ulimit -Hn, LimitNOFILE= in systemd, docker run --ulimit nofile=)"
    )
