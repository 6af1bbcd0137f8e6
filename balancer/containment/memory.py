"""Measure the memory of a worker and its programs for ``memory_limit``. Linux only.

What counts is resident memory that belongs to no file with a name: the heap, stacks, and anonymous
shared mappings. Processes share such pages after a fork. So the forks of one program form a
*family*, in which the private pages of all count, and the shared pages of the one that has most.
A preloaded worker begins with the pages of its template, and their size is subtracted.

To tell private pages from shared ones, the kernel visits each, which takes 10 to 25 ms for each
GiB. So that is done only if two cheap upper bounds are both above the limit.
"""

import mmap
import re
from collections import defaultdict
from collections.abc import Iterable
from contextlib import suppress
from typing import NamedTuple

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
    """Shared memory, which may be a mapped file in /dev/shm."""


class Activity(NamedTuple):
    """What /proc/PID/stat tells about a process (proc_pid_stat(5))."""

    faults: int = 0
    started_at_ticks: int = 0
    stack_address: int = 0
    """Chosen at random by each exec and kept by a fork, so it names the family."""


class Pages(NamedTuple):
    """The memory of a process that counts, in two parts."""

    own_bytes: int
    """Its private pages, and its proportional share of anonymous shared mappings."""
    shared_bytes: int = 0
    """What is unchanged since a fork."""


class MemoryMeter:
    """Tells whether one worker is above its limit, with as little work as possible."""

    def __init__(self, limit_bytes: int) -> None:
        self.limit_bytes = limit_bytes
        self._measured_bytes = 0
        self._counters: dict[int, tuple[int, int]] = {}
        """By pid: the resident bytes and the page faults at the last measurement."""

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
            # If one process frees shared pages while they are read, they may count twice.
            used = min(used, used_bytes(worker, programs, inherited_bytes))
        self._measured_bytes, self._counters = used, counters
        return used if used > self.limit_bytes else None

    def _growth_bytes_max(self, counters: dict[int, tuple[int, int]]) -> int:
        """Return the most that can have been added since the last measurement. A write to a shared
        page copies it, which only shows as a page fault."""
        growth_bytes = 0
        for pid, (size_bytes, faults) in counters.items():
            old_bytes, old_faults = self._counters.get(pid, (0, 0))
            growth_bytes += max(0, size_bytes - old_bytes)
            growth_bytes += max(0, faults - old_faults) * mmap.PAGESIZE
        return growth_bytes


def used_bytes(worker: int, programs: Iterable[int] = (), inherited_bytes: int = 0) -> int:
    """Return the memory of a worker and its programs, without what it has inherited."""
    activities = {pid: _activity(pid) for pid in (worker, *programs)}
    families = defaultdict[int, list[int]](list)
    # Parents come first. After a child has ended, its parent shows the shared pages as private.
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


def _read(pid: int, name: str) -> bytes:
    """Return a file of the process in /proc; nothing if it has ended or may not be read."""
    with suppress(OSError), open(f"/proc/{pid}/{name}", "rb", buffering=0) as file:
        return file.read()
    return b""


def _resident(pid: int) -> Resident:
    sizes = {name: int(kib) * 1024 for name, kib in _STATUS_FIELD.findall(_read(pid, "status"))}
    if b"RssAnon" not in sizes:  # some sandboxes only tell the sum
        return Resident(0, sizes.get(b"VmRSS", 0))
    return Resident(sizes[b"RssAnon"], sizes.get(b"RssShmem", 0))


def _activity(pid: int) -> Activity:
    fields = _read(pid, "stat").rpartition(b") ")[2].split()
    return Activity(int(fields[7]), int(fields[19]), int(fields[25])) if fields else Activity()


def _pages(pid: int) -> Pages:
    text = _read(pid, "smaps")
    if not text:  # a program may forbid others to look at its mappings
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
