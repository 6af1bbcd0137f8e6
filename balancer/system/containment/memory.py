"""Measure the memory of a worker and its programs for ``memory_limit``, on Linux.

What counts is resident memory that belongs to no named file: the heap, stacks, and anonymous shared
mappings. After a fork, processes share such pages, which must not count several times. So a process
and those forked from it are measured together, as a *family*. The private pages of every process in
a family count. The shared pages count only once, by taking the largest shared size of any one
process. With ``--preload``, the size of the pages that the worker has inherited from its template
is subtracted.

To tell private pages from shared ones, the kernel visits each page, which takes 10 to 25 ms for
each GiB. So this exact measurement is made only if two cheap upper bounds are both above the limit.
"""

import mmap
import re
from collections import defaultdict
from collections.abc import Iterable
from typing import NamedTuple

from balancer.system.process.process_state import read_proc, stat_fields

_MAPPING = re.compile(
    rb"^[0-9a-f]+-[0-9a-f]+ ...(.) \S+ \S+ \d+ *(.*)\n(?:.*\n)*?"
    rb"Pss: +(\d+) kB\n(?:.*\n)*?Private_Dirty: +(\d+) kB\n(?:.*\n)*?Anonymous: +(\d+) kB\n",
    re.MULTILINE,
)
_SHARED_WITHOUT_FILE = (b"/dev/zero", b"/memfd:", b"/SYSV", b"[anon_shmem:")
_STATUS_FIELD = re.compile(rb"\n(VmRSS|RssAnon|RssShmem):\s+(\d+)")


class Resident(NamedTuple):
    """The resident memory of a process, as the kernel counts it without visiting pages."""

    anonymous_bytes: int
    unclear_bytes: int
    """Resident memory that may or may not count. It is shared memory, which is either anonymous or
    a mapped file in /dev/shm, and only the exact measurement tells which. In a sandbox that reports
    only the total resident size, it is that total."""


class Activity(NamedTuple):
    """What /proc/PID/stat tells about a process (proc_pid_stat(5))."""

    faults: int = 0
    started_at_ticks: int = 0
    stack_address: int = 0
    """The start address of the process's stack. Each exec chooses it at random and a fork keeps it,
    so all processes of one family have the same address."""


class Pages(NamedTuple):
    """The memory of a process that counts against the limit, split into its own and its shared
    part."""

    own_bytes: int
    """The process's private pages, and its proportional share of anonymous shared mappings."""
    shared_bytes: int = 0
    """The process's anonymous pages that are unchanged since a fork, and so are shared with its
    family."""


class MemoryMeter:
    """Tells whether one worker is above its limit, with as little work as possible."""

    def __init__(self, limit_bytes: int) -> None:
        self.limit_bytes = limit_bytes
        self._measured_bytes = 0
        self._counters: dict[int, tuple[int, int]] = {}
        """By pid: the resident bytes and the page faults of each process at the last exact
        measurement. They give an upper bound for the growth since then."""

    def bytes_if_above(self, worker: int, programs: set[int], inherited_bytes: int) -> int | None:
        """Return the memory of the worker and its programs if it is above the limit, else None."""
        resident = {pid: sum(_resident(pid)) for pid in (worker, *programs)}
        if sum(resident.values()) - inherited_bytes <= self.limit_bytes:
            return None
        counters = {pid: (size, _activity(pid).faults) for pid, size in resident.items()}
        if self._measured_bytes + self._growth_bytes_max(counters) <= self.limit_bytes:
            return None
        used = used_bytes(worker, programs, inherited_bytes)
        if used > self.limit_bytes and programs:
            # The processes are read one after another. If one frees shared pages in between, those
            # pages may count twice. So measure again, and take the lower result.
            used = min(used, used_bytes(worker, programs, inherited_bytes))
        self._measured_bytes, self._counters = used, counters
        return used if used > self.limit_bytes else None

    def _growth_bytes_max(self, counters: dict[int, tuple[int, int]]) -> int:
        """Return an upper bound for the memory added since the last exact measurement.

        A write to a shared page copies that page without changing the resident size. The copy shows
        only as a page fault, so each fault counts as one page.
        """
        growth_bytes = 0
        for pid, (size_bytes, faults) in counters.items():
            old_bytes, old_faults = self._counters.get(pid, (0, 0))
            growth_bytes += max(0, size_bytes - old_bytes)
            growth_bytes += max(0, faults - old_faults) * mmap.PAGESIZE
        return growth_bytes


def used_bytes(worker: int, programs: Iterable[int] = (), inherited_bytes: int = 0) -> int:
    """Return the memory of a worker and its programs, minus what it inherited from its template."""
    activities = {pid: _activity(pid) for pid in (worker, *programs)}
    families = defaultdict[int, list[int]](list)
    # Measure parents before their children. If a child were measured first and then ended, its
    # parent would show their shared pages as private, and those pages would count twice.
    for pid in sorted(activities, key=lambda pid: activities[pid].started_at_ticks):
        families[activities[pid].stack_address or pid].append(pid)
    return sum(
        max(0, _family_bytes(pids) - (inherited_bytes if worker in pids else 0))
        for pids in families.values()
    )


def _family_bytes(pids: list[int]) -> int:
    if len(pids) == 1 and not (alone := _resident(pids[0])).unclear_bytes:
        return alone.anonymous_bytes
    pages = [*map(_pages, pids)]
    return sum(one.own_bytes for one in pages) + max(one.shared_bytes for one in pages)


def _resident(pid: int) -> Resident:
    sizes = {name: int(kib) * 1024 for name, kib in _STATUS_FIELD.findall(read_proc(pid, "status"))}
    if b"RssAnon" not in sizes:  # some sandboxes report only the total resident size
        return Resident(0, sizes.get(b"VmRSS", 0))
    return Resident(sizes[b"RssAnon"], sizes.get(b"RssShmem", 0))


def _activity(pid: int) -> Activity:
    fields = stat_fields(pid)
    return Activity(int(fields[7]), int(fields[19]), int(fields[25])) if fields else Activity()


def _pages(pid: int) -> Pages:
    text = read_proc(pid, "smaps")
    # A process may forbid others to read its mappings. Count all of its anonymous memory as private
    # then.
    if not text:
        return Pages(_resident(pid).anonymous_bytes)
    own_kib = shared_kib = 0
    for sharing, path, proportional, private, anonymous in _MAPPING.findall(text):
        if sharing == b"s" and path.startswith(_SHARED_WITHOUT_FILE):
            own_kib += int(proportional)
        elif anonymous != b"0":
            private_kib = min(int(private), int(anonymous))
            own_kib += private_kib
            shared_kib += int(anonymous) - private_kib
    return Pages(own_kib * 1024, shared_kib * 1024)
