"""Notice a shortage of file descriptors before it does harm."""

import errno
import os
from contextlib import ExitStack

OF_CONNECTION = 4
"""How many file descriptors a client's connection needs on Linux."""
OF_FIRST_CONNECTION = 9
"""The same with a new ZeroMQ context. The context alone needs 5 on Linux, and 8 on macOS."""
OF_WORKER = 8
"""How many a worker needs on Linux to listen on tcp, once it has created its ZeroMQ context."""
OF_SELF_TEST = 10
"""How many the self-test of the encryption needs on Linux."""


def check_spare(count: int) -> None:
    """Raise OSError unless this process can open ``count`` more files."""
    with ExitStack() as spare:
        for _ in range(count):
            # not os.open: gevent replaces os.close with one that closes later
            spare.enter_context(open(os.devnull, "rb", buffering=0))


def as_shortage(error: OSError) -> OSError | None:
    """Return an error that names the fix if ``error`` is a lack of file descriptors, or else
    None."""
    if error.errno not in (errno.EMFILE, errno.ENFILE):
        return None
    fix = "close files in the client's process, or raise its limit with 'ulimit -n'"
    return OSError(error.errno, f"{os.strerror(error.errno)}: {fix}")
