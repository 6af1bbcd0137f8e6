"""Give a forked worker its own connections, file offsets, semaphores and random numbers."""

import ctypes
import fcntl
import gc
import mmap
import os
import socket
import sys
import weakref
from collections.abc import Iterable
from pathlib import Path

_MAP_FIXED = 0x10


def make_private(descriptors: Iterable[int]) -> None:
    """Replace what this new worker shares with its template, such as these descriptors."""
    for descriptor in descriptors:
        if is_connection(descriptor):
            _disconnect(descriptor)
        elif os.path.isfile(f"/proc/self/fd/{descriptor}"):
            _open_again(descriptor)
    for address, size_bytes in _semaphores():
        _copy_in_place(address, size_bytes)
    _seed_generators()


def keep_temporary_files() -> None:
    """Keep the first worker that ends from deleting a temporary directory that all of them use."""
    for one in gc.get_objects():
        if type(one) is weakref.finalize:
            one.atexit = False


def is_connection(descriptor: int) -> bool:
    """Return True for a socket, unless it sends datagrams, as those for syslog and statsd do."""
    try:
        found = socket.socket(fileno=descriptor)
    except OSError:
        return False
    try:
        return found.type != socket.SOCK_DGRAM
    finally:
        found.detach()


def _disconnect(descriptor: int) -> None:
    """Make the socket look as if its peer had closed it. A pool of connections then opens another.
    Closing the descriptor would free its number while its owner still uses it."""
    closed, peer = socket.socketpair()
    with closed, peer:
        os.dup2(closed.fileno(), descriptor, inheritable=False)


def _open_again(descriptor: int) -> None:
    """Give an open file an offset of its own. Else one worker's read would move that of all."""
    flags = fcntl.fcntl(descriptor, fcntl.F_GETFL) & (os.O_ACCMODE | os.O_APPEND)
    own = os.open(f"/proc/self/fd/{descriptor}", flags)
    os.lseek(own, os.lseek(descriptor, 0, os.SEEK_CUR), os.SEEK_SET)
    os.dup2(own, descriptor, inheritable=False)
    os.close(own)


def _semaphores() -> list[tuple[int, int]]:
    """Return the address and size of each lock of ``multiprocessing``, such as that of tqdm. If
    they were shared, a worker that is killed with one would block all others."""
    lines = Path("/proc/self/maps").read_text(errors="replace").splitlines()
    spans = [line.split()[0].split("-") for line in lines if " /dev/shm/sem." in line]
    return [(int(start, 16), int(end, 16) - int(start, 16)) for start, end in spans]


def _copy_in_place(address: int, size_bytes: int) -> None:
    """Replace shared memory by a copy that only this process and its children share."""
    content = ctypes.string_at(address, size_bytes)
    flags = mmap.MAP_SHARED | mmap.MAP_ANONYMOUS | _MAP_FIXED
    where, size, offset = ctypes.c_void_p(address), ctypes.c_size_t(size_bytes), ctypes.c_long(0)
    ctypes.CDLL(None).mmap(where, size, mmap.PROT_READ | mmap.PROT_WRITE, flags, -1, offset)
    ctypes.memmove(address, content, size_bytes)


def _seed_generators() -> None:
    """Seed the global generators of NumPy and PyTorch. ``random`` does that itself at a fork."""
    if "numpy.random" in sys.modules:
        sys.modules["numpy.random"].seed()
    if "torch" in sys.modules:
        sys.modules["torch"].seed()
