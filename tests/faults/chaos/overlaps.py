"""C16: no two runs of one request overlap, except where the cluster cannot end the first one.

A handler records when it begins and ends, but a killed run has no end. So each run also holds a
lock that stands for its request, and records which other process holds that lock when it begins.
The kernel releases the locks of a process that ends, before it closes its sockets. A run that is
frozen or holds the GIL keeps its lock. So the check depends on no interval and on no margin.
"""

import fcntl
import hashlib
import json
import os
import struct
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import NamedTuple

from tests.support.history import History, Journal, Run

CHECK = "C16 no overlap"
NO_SUPERVISOR = "a worker without a supervisor"
EXCUSES = (NO_SUPERVISOR,)

_FLOCK = struct.Struct("hhqqi4x")
"""Linux's ``struct flock``: type, whence, start, length and pid."""


class Sighting(NamedTuple):
    """Process ``pid`` was inside a run of ``op`` at this instant or later."""

    op: str
    pid: int
    at: float


class RequestLocks:
    """A worker's end of the file in which each request has one byte to lock."""

    def __init__(self, runs: Path | str) -> None:
        self._journal = Journal(runs)
        self._descriptor = os.open(f"{runs}.locks", os.O_RDWR | os.O_CREAT, 0o600)

    @contextmanager
    def held(self, op: str) -> Iterator[None]:
        """Hold the request's lock, which is shared, and record another process that holds it."""
        byte = int.from_bytes(hashlib.sha1(op.encode()).digest()[:7], "big")
        fcntl.lockf(self._descriptor, fcntl.LOCK_SH, 1, byte)
        try:
            at, question = time.monotonic(), _FLOCK.pack(fcntl.F_WRLCK, os.SEEK_SET, byte, 1, 0)
            kind, *_, pid = _FLOCK.unpack(fcntl.fcntl(self._descriptor, fcntl.F_GETLK, question))
            if kind != fcntl.F_UNLCK:
                self._journal.append("sighting", op=op, pid=pid, at=at)
            yield
        finally:
            fcntl.lockf(self._descriptor, fcntl.LOCK_UN, 1, byte)


def load_sightings(runs: Path) -> list[Sighting]:
    lines = map(json.loads, runs.read_text().splitlines())
    return [
        Sighting(one["op"], one["pid"], one["at"]) for one in lines if one["type"] == "sighting"
    ]


class Overlap(NamedTuple):
    """``later`` began while ``earlier`` went on."""

    earlier: Run
    later: Run
    excuse: str | None
    """One of ``EXCUSES``, or None for a violation."""

    def __str__(self) -> str:
        earlier, later = self.earlier, self.later
        gap_s = later.started_at - earlier.started_at
        return (
            f"{later.run} (try {later.attempt}) began {gap_s:.3f} s "
            f"after {earlier.run} (try {earlier.attempt}), which had not ended"
        )


def overlaps(history: History, sightings: Iterable[Sighting]) -> Iterator[Overlap]:
    """Yield each pair of runs of one request that were under way at the same time."""
    runs_of = history.runs_of()
    seen_at = {(one.op, one.pid): one.at for one in sorted(sightings)}
    for op in history.operations:
        runs = sorted(runs_of.get(op, ()), key=lambda run: run.started_at)
        for number, earlier in enumerate(runs):
            last_seen_at = seen_at.get((op, _pid_of(earlier)), earlier.started_at)
            until = last_seen_at if earlier.ended_at is None else earlier.ended_at
            for later in runs[number + 1 :]:
                # A process does not see its own locks. But it lives, so it would record an end.
                is_beside = earlier.ended_at is None and later.worker == earlier.worker
                if later.started_at < until or is_beside:
                    yield Overlap(earlier, later, _excuse(earlier, later))


def _pid_of(run: Run) -> int:
    return int(run.worker.partition(".")[0])


def _excuse(earlier: Run, later: Run) -> str | None:
    """Return why the cluster could not prevent the overlap, or None if it could."""
    # A slow worker that nobody can kill may also begin its run after the next worker has.
    return NO_SUPERVISOR if earlier.is_by_hand or later.is_by_hand else None
