"""Pass large data between an ``Executor`` and its workers in files, which are mapped, not copied.

The files lie in the Executor's private directory. Each holds the sizes of its parts, a pickle, and
the buffers that belong to it (https://peps.python.org/pep-0574/).
"""

import contextlib
import mmap
import os
import struct
from collections.abc import Sequence
from itertools import count
from typing import Any

from balancer.embedded.pickled_calls import LARGE_BYTES, LargeBuffers, dumps, loads

_ALIGNMENT = 64
"""NumPy is faster with aligned arrays."""
_numbers = count(1)


def dumps_apart(value: Any, directory: str | os.PathLike[str]) -> bytes:
    """Pickle the value. If the result is large, write it to a new file, and return its path."""
    buffers = LargeBuffers()
    pickled = dumps(value, buffers)
    if not buffers and len(pickled) < LARGE_BYTES:
        return pickled
    path = f"{directory}/data-{os.getpid()}-{next(_numbers)}"
    try:
        _write(path, [memoryview(pickled), *[buffer.raw() for buffer in buffers]])
    except OSError:  # the disk is full
        remove_file(path.encode())
        return dumps(value)
    return path.encode()


def loads_apart(pickled: bytes) -> Any:
    """Return the value. It may keep the file open, which can be removed all the same."""
    if not _is_path(pickled):
        return loads(pickled)
    with open(pickled, "rb") as file:
        mapped = memoryview(mmap.mmap(file.fileno(), 0, access=mmap.ACCESS_COPY))
    (parts,) = struct.unpack_from("<q", mapped)
    sizes = struct.unpack_from(f"<{parts}q", mapped, 8)
    found, at = [], 8 + 8 * parts
    for size_bytes in sizes:
        at = _aligned(at)
        found.append(mapped[at : at + size_bytes])
        at += size_bytes
    return loads(found[0], found[1:])


def remove_file(pickled: bytes) -> None:
    """Remove the file of a pickled value, if it has one."""
    if _is_path(pickled):
        with contextlib.suppress(FileNotFoundError):
            os.unlink(pickled)


def _is_path(pickled: bytes) -> bool:
    return pickled.startswith(b"/")  # a pickle begins with its protocol


def _write(path: str, parts: Sequence[memoryview]) -> None:
    descriptor = os.open(path, os.O_WRONLY | os.O_CREAT | os.O_EXCL, 0o600)
    with open(descriptor, "wb") as file:
        file.write(struct.pack(f"<{1 + len(parts)}q", len(parts), *[part.nbytes for part in parts]))
        for part in parts:
            file.seek(_aligned(file.tell()))
            file.write(part)


def _aligned(at: int) -> int:
    return -(-at // _ALIGNMENT) * _ALIGNMENT
