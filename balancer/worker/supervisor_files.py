"""The files that a worker with a key shares with its supervisor, in a private directory."""

import math
import mmap
import os
from hashlib import blake2b

_DOUBLE_BYTES = 8


def socket_path(directory: str, secret: bytes) -> str:
    """Return the path of the worker's socket for this secret. It does not reveal the secret."""
    return os.path.join(directory, blake2b(secret, digest_size=6).hexdigest())


class SharedDeadline:
    """When the worker must have answered, by ``time.monotonic()``; infinite while it is idle.
    Shared memory costs a request no system call, and can be read while C code holds the GIL."""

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
