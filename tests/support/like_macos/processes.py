"""Resource limits and ``waitid`` as on macOS.

- Open files have no hard limit, but a very high soft limit may be refused, here above Linux's hard
  limit. A limit of memory below the mapped size, which is several GiB for any process, is refused
  (dosetrlimit in XNU's kern_resource.c).
- ``waitid`` also reports stopped children (waitid_nocancel in kern_exit.c).
"""

import os
import resource
from os import waitid
from resource import RLIM_INFINITY, RLIMIT_AS, RLIMIT_DATA, RLIMIT_NOFILE, getrlimit, setrlimit

MAPPED_BYTES = 4 << 30
UNLIMITED_FILES_MIN = 4096
"""Linux always has a hard limit. From this value on, it stands for none; a test sets less."""


def _get_limit(kind):
    soft, hard = getrlimit(kind)
    is_unlimited = kind == RLIMIT_NOFILE and hard >= UNLIMITED_FILES_MIN
    return soft, RLIM_INFINITY if is_unlimited else hard


def _set_limit(kind, limits):
    if kind in (RLIMIT_DATA, RLIMIT_AS) and 0 <= limits[0] < MAPPED_BYTES:
        raise ValueError("current limit exceeds maximum limit")  # Python's text for EINVAL
    if kind == RLIMIT_NOFILE and limits[1] == RLIM_INFINITY:
        limits = limits[0], getrlimit(kind)[1]
    setrlimit(kind, limits)


def imitate():
    resource.getrlimit, resource.setrlimit = _get_limit, _set_limit
    os.waitid = lambda kind, pid, options: waitid(kind, pid, options | os.WSTOPPED)
