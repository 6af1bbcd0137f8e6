"""The cluster's processes as the kernel shows them, found without a word from the cluster."""

import os
import resource
from collections.abc import Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path

import psutil

PAGE_BYTES = os.sysconf("SC_PAGE_SIZE")
FORKED_WITHOUT_EXEC = 0x40
"""PF_FORKNOEXEC, one of the kernel's flags of a process."""


def children_of(pid: int, module: str) -> list[int]:
    """The processes that ``pid`` has started to run this module, the oldest first."""
    return [child for child in all_children_of(pid) if module in arguments_of(child)[:5]]


def all_children_of(pid: int) -> list[int]:
    try:
        return [*map(int, Path(f"/proc/{pid}/task/{pid}/children").read_text().split())]
    except OSError:
        return []


def workers_of(launcher: int) -> list[int]:
    """Return its workers, without templates and without the processes that only try a handler."""
    pids = children_of(launcher, "balancer.worker")
    return [pid for pid in pids if "--bind" in arguments_of(pid) or is_fork(pid)]


def templates_of(launcher: int) -> list[int]:
    """Return its templates, the oldest first. Their forks have the same command line."""
    pids = children_of(launcher, "balancer.worker")
    return [pid for pid in pids if not is_fork(pid) and "--fork-workers" in arguments_of(pid)]


def zombies_of(pid: int) -> list[int]:
    """Return its children that have ended and are not reaped yet."""
    return [child for child in all_children_of(pid) if _state_and_flags(child)[0] == "Z"]


def is_fork(pid: int) -> bool:
    """Return True if the process still runs the program of the one that forked it."""
    return bool(_state_and_flags(pid)[1] & FORKED_WITHOUT_EXEC)


def _state_and_flags(pid: int) -> tuple[str, int]:
    try:
        fields = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()
    except OSError:
        return "", 0
    return fields[0], int(fields[6])


def arguments_of(pid: int) -> list[str]:
    """Its command line; empty if it is gone."""
    try:
        return Path(f"/proc/{pid}/cmdline").read_text().split("\0")
    except OSError:
        return []


def marked(variable: str) -> list[int]:
    """All processes that have this ``NAME=value`` in their environment, whoever started them."""
    found = []
    for entry in Path("/proc").iterdir():
        if entry.name.isdigit():
            with suppress(OSError):
                if variable.encode() in (entry / "environ").read_bytes().split(b"\0"):
                    found.append(int(entry.name))
    return found


@contextmanager
def held(pid: int) -> Iterator[Target]:
    """Hold on to a process, so that a signal does not reach a later one with the same pid."""
    try:
        process = psutil.Process(pid)
    except psutil.NoSuchProcess:
        process = None
    yield Target(pid, process)


@dataclass(frozen=True, slots=True)
class Target:
    pid: int
    process: psutil.Process | None

    def send(self, number: int) -> bool:
        """False if it is gone."""
        if self.process is None:
            return False
        try:
            self.process.send_signal(number)
        except psutil.NoSuchProcess:
            return False
        return True

    def limit_descriptors(self, spare: int) -> bool:
        """Leave it only so many more than it has; False if it is gone."""
        try:
            _, hard = resource.prlimit(self.pid, resource.RLIMIT_NOFILE)
            limit = size_of(self.pid).descriptors + spare
            resource.prlimit(self.pid, resource.RLIMIT_NOFILE, (limit, hard))
        except ProcessLookupError, FileNotFoundError:
            return False
        return True

    def free_descriptors(self) -> None:
        """Let it have as many again as it may."""
        with suppress(ProcessLookupError):
            _, hard = resource.prlimit(self.pid, resource.RLIMIT_NOFILE)
            resource.prlimit(self.pid, resource.RLIMIT_NOFILE, (hard, hard))


@dataclass(frozen=True, slots=True)
class Size:
    """What a process takes up."""

    resident_bytes: int
    descriptors: int

    def __str__(self) -> str:
        return f"{self.resident_bytes / 2**20:.1f} MiB, {self.descriptors} descriptors"


def size_of(pid: int) -> Size:
    pages = int(Path(f"/proc/{pid}/statm").read_text().split()[1])
    return Size(pages * PAGE_BYTES, len(list(Path(f"/proc/{pid}/fd").iterdir())))


class PreloadCheck:
    """Compares the processes of a cluster with ``--preload`` with those that it had when new."""

    def __init__(self, launcher: int) -> None:
        self._workers = len(workers_of(launcher))
        self._descriptors = self._count_descriptors(launcher)

    def problems(self, launcher: int) -> list[str]:
        """Return what is missing or left over. Only a cluster at rest must have no problem."""
        found = []
        workers, templates = workers_of(launcher), templates_of(launcher)
        if len(templates) != 1:
            found.append(f"templates {templates}")
        if len(workers) != self._workers:
            found.append(f"workers {workers}")
        if interpreters := [pid for pid in workers if not is_fork(pid)]:
            found.append(f"workers {interpreters} are no forks")
        if strays := zombies_of(launcher) + [
            pid for one in templates for pid in all_children_of(one)
        ]:
            found.append(f"zombies or children of the template {strays}")
        for name, count in self._count_descriptors(launcher).items():
            if count > (before := self._descriptors.get(name, 0)):
                found.append(f"the {name} has {count} descriptors, and had {before}")
        return found

    @staticmethod
    def _count_descriptors(launcher: int) -> dict[str, int]:
        counts = {"launcher": size_of(launcher).descriptors}
        with suppress(IndexError, OSError):  # there is no template just now
            counts["template"] = size_of(templates_of(launcher)[0]).descriptors
        return counts
