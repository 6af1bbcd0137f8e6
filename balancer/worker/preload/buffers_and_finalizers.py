"""Prepare a template so that its workers do not repeat, when they end, what must happen once."""

import ctypes
from contextlib import suppress
from typing import Any

from balancer.worker.preload.fork_safe import instances_of


def flush_buffers() -> None:
    """Write what logging handlers, files and C streams have buffered. Else each worker would."""
    for handler in instances_of("logging", "Handler"):
        with suppress(Exception):
            handler.flush()
    # Each worker writes a gzip stream of its own, so each needs the header that is in the buffer.
    compressed = set(map(_descriptor_of, instances_of("gzip", "GzipFile")))
    for file in instances_of("io", "TextIOWrapper", "BufferedWriter", "BufferedRandom"):
        if _descriptor_of(file) not in {None, *compressed}:
            with suppress(Exception):
                file.flush()
    ctypes.CDLL(None).fflush(None)


def disarm_finalizers() -> None:
    """Keep workers from finalizing the template's objects, such as a directory of PyTorch."""
    for finalizer in instances_of("weakref", "finalize"):
        finalizer.atexit = False


def _descriptor_of(file: Any) -> int | None:
    """Return the descriptor of a file, or None if it is closed or in memory."""
    with suppress(Exception):
        return int(file.fileno())
    return None
