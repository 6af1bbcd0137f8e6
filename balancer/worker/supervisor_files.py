"""The files that a worker with ``--key`` shares with the process that supervises it."""

import math
import mmap
import os
from hashlib import blake2b

_DOUBLE_BYTES = 8


def socket_path(directory: str, secret: bytes) -> str:
    """Return the path of the worker's socket for one secret key, without revealing that key."""
    return os.path.join(directory, blake2b(secret, digest_size=6).hexdigest())


class SharedDeadline:
    """The deadline of a worker's current request (``time.monotonic()``, infinite if idle), shared
    with its supervisor. Shared memory needs no system call, and is readable while C code holds the
    GIL."""

    def __init__(self, directory: str) -> None:
        with open(os.path.join(directory, "deadline"), "a+b", buffering=0) as file:
            if not file.tell():
                file.write(bytes(_DOUBLE_BYTES))
            self._memory = mmap.mmap(file.fileno(), _DOUBLE_BYTES)
        self._value = memoryview(self._memory).cast("d")
        self.set(math.inf)

    def get(self) -> float:
        return self._value[0]

    def set(self, deadline: float) -> None:
        self._value[0] = deadline

    def close(self) -> None:
        self._value.release()
        self._memory.close()
