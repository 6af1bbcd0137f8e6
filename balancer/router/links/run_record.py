"""The *run record*: a file that tells the next balancer which calls a worker runs.

Each link has one, in the cluster's runtime directory. The file is mapped into memory, so that a
request costs no system call. A link removes its file when it closes, so only a balancer that has
died leaves any. ``inherited_runs.py`` acts on them.

The file has a head, which names the worker, and then one entry for each lane or for each place in a
batch. An entry has the limit of the latest run there, and its call id. It stays when the run ends.
"""

import mmap
import os
from collections.abc import Sequence
from contextlib import suppress
from pathlib import Path
from struct import Struct
from time import monotonic
from typing import NamedTuple

from balancer.protocol.wire.client_frames import CALL_ID_BYTES

_SUFFIX = ".runs"
_FIRST_BYTES = 2048
"""``_grow`` doubles this to one page, which has room for 160 entries."""
_HEAD = Struct("=?255p")
_LIMIT = Struct("=d")
_ENTRY = Struct(f"=d{CALL_ID_BYTES}s")
_HEAD_BYTES, _ENTRY_BYTES, _write_entry = _HEAD.size, _ENTRY.size, _ENTRY.pack_into


class RunRecord:
    """Writes the record of one link."""

    def __init__(self, directory: str, address: str, is_local: bool) -> None:
        """Prepare a record for the worker at this address. Without a directory, write nothing."""
        self._path = directory and os.path.join(directory, os.urandom(8).hex() + _SUFFIX)
        self._head = _HEAD.pack(is_local, os.fsencode(address))
        self._memory: mmap.mmap | bytearray = bytearray()
        self._batch_bytes = 0
        # By the first call, clients may have taken all file descriptors.
        self._grow(_FIRST_BYTES)

    def note(self, lane: int, call: bytes, remaining_s: float) -> None:
        """Record the call that a worker or one of its lanes is about to get."""
        if self._batch_bytes:
            self.note_batch((), 0.0)
        at = _HEAD_BYTES + _ENTRY_BYTES * lane
        if at + _ENTRY_BYTES <= len(self._memory) or (call and self._grow(at + _ENTRY_BYTES)):
            _write_entry(self._memory, at, monotonic() + remaining_s, call)

    def note_batch(self, calls: Sequence[bytes], remaining_s: float) -> None:
        """Record the calls that a worker is about to get together."""
        limit = _LIMIT.pack(monotonic() + remaining_s)
        entries = limit.join([b"", *filter(None, calls)])
        end = _HEAD_BYTES + max(len(entries), self._batch_bytes, _ENTRY_BYTES)
        if end <= len(self._memory) or (entries and self._grow(end)):
            self._memory[_HEAD_BYTES:end] = entries.ljust(end - _HEAD_BYTES, b"\0")
            self._batch_bytes = len(entries)

    def _grow(self, size_bytes: int) -> bool:
        """Make the file at least this large. Return False if that fails, as on a full disk: the
        worker must get its requests all the same."""
        if not self._path:
            return False
        # Write each byte. In a file that was only given its size, the first use of the memory would
        # raise SIGBUS if the disk is full.
        content = bytes(self._memory or self._head).ljust(2 * size_bytes, b"\0")
        try:
            with open(os.open(self._path, os.O_RDWR | os.O_CREAT, 0o600), "r+b") as file:
                file.write(content)
                file.flush()
                self._memory = mmap.mmap(file.fileno(), len(content), trackfd=False)
        except OSError:
            return False
        return True

    def close(self) -> None:
        """Remove the record."""
        self._memory = bytearray()
        with suppress(OSError):
            os.unlink(self._path)


class Run(NamedTuple):
    """One entry of a record."""

    lane: int
    """The number of the run's lane, or its place in a batch."""
    limit_at: float
    """The run's limit on the monotonic clock, which all processes of a machine share."""
    call: bytes


class LeftRecord(NamedTuple):
    """A record that an earlier balancer has left."""

    path: Path
    address: str
    is_local: bool
    runs: list[Run]


def read_records(directory: str) -> list[LeftRecord]:
    """Return the records in the directory. Skip those that cannot be read."""
    records = []
    for path in Path(directory).glob(f"*{_SUFFIX}") if directory else ():
        with suppress(OSError):
            content = path.read_bytes().ljust(_HEAD_BYTES, b"\0")
            is_local, address = _HEAD.unpack_from(content)
            starts = range(_HEAD_BYTES, len(content) - _ENTRY_BYTES + 1, _ENTRY_BYTES)
            runs = [Run(lane, *_ENTRY.unpack_from(content, at)) for lane, at in enumerate(starts)]
            runs = [run for run in runs if any(run.call)]
            records.append(LeftRecord(path, os.fsdecode(address), is_local, runs))
    return records
