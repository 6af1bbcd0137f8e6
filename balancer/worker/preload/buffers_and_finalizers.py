"""Prepare a template for forking workers.

Each worker inherits the template's unwritten buffers and its finalizers. Without these steps, every
worker would write the same buffers and run the same finalizers when it ends.
"""

import ctypes
from contextlib import suppress
from typing import Any

from balancer.worker.preload.fork_safe import instances_of, is_among


def flush_buffers() -> None:
    """Write out what logging handlers, files and C streams have buffered. Otherwise every worker
    would write its own copy of that data."""
    for handler in instances_of("logging", "Handler"):
        with suppress(Exception):
            handler.flush()
    # Do not flush a file that gzip writes to. Each worker writes a gzip stream of its own into it,
    # and so needs its own copy of the gzip header that waits in the buffer.
    compressed = set(map(_descriptor_of, instances_of("gzip", "GzipFile")))
    for file in instances_of("io", "TextIOWrapper", "BufferedWriter", "BufferedRandom"):
        if _descriptor_of(file) not in {None, *compressed}:
            with suppress(Exception):
                file.flush()
    ctypes.CDLL(None).fflush(None)


def disarm_finalizers() -> None:
    """Keep the template's ``weakref.finalize`` callbacks from running when a worker exits. One may
    remove something that other workers still use, such as a temporary directory of PyTorch.

    The finalizer of this package's ``Client`` stays active, because in a worker it closes only the
    connections that the worker itself has opened.
    """
    for finalizer in instances_of("weakref", "finalize"):
        function = call[1] if (call := finalizer.peek()) else None
        if not is_among(str(getattr(function, "__module__", None)), {"balancer.client"}):
            finalizer.atexit = False


def _descriptor_of(file: Any) -> int | None:
    """Return the descriptor of a file, or None if it is closed or in memory."""
    with suppress(Exception):
        return int(file.fileno())
    return None
