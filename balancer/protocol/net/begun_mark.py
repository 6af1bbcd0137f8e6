"""The *begun mark*: one byte of shared memory that tells whether a worker has begun its request.

The balancer clears the byte before it sends a request to a local worker, and the worker sets it as
soon as it has received a message. If the byte is still clear when the worker has exited, the
request has not run.
"""

import mmap
import os
from contextlib import suppress


def create_mark(path: str) -> mmap.mmap | None:
    """Create the mark's file in a worker, and map it. Return None if the file cannot be written,
    as on a full disk. The balancer then cannot map it either. Raise OSError if mapping fails."""
    with suppress(FileNotFoundError):
        os.unlink(path)
    try:
        with open(path, "xb", buffering=0) as file:
            # Write the byte. In a file that was only given its size, the first use of the memory
            # would raise SIGBUS if the disk is full.
            file.write(b"\1")
    except OSError:
        return None
    return open_mark(path)


def open_mark(path: str) -> mmap.mmap:
    """Map a mark that exists. Raise OSError if that fails, and ValueError if the file is empty."""
    with open(path, "r+b", buffering=0) as file:
        return mmap.mmap(file.fileno(), 1)
