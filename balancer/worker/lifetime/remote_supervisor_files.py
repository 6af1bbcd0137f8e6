"""The files that a worker with ``--key`` shares with the process that supervises it."""

import math
import mmap
import os
from hashlib import blake2b

from balancer.wire.zmtp.kill_order import TOKEN_BYTES

_REQUEST_FILE = "deadline"
_DOUBLE_BYTES = 8
_UNWIND_AT = _DOUBLE_BYTES + TOKEN_BYTES
_TESTED_AT = _UNWIND_AT + 1
_RESULT_BYTES = 1000
_SHARED_BYTES = _TESTED_AT + 1 + _RESULT_BYTES


def socket_path(directory: str, secret: bytes) -> str:
    """Return the path of the worker's socket for one secret key, without revealing that key."""
    return os.path.join(directory, blake2b(secret, digest_size=6).hexdigest())


def has_sockets(directory: str) -> bool:
    """Return False if the worker's directory or all sockets in it were removed."""
    try:
        return any(name != _REQUEST_FILE for name in os.listdir(directory))
    except OSError as error:  # others, such as a lack of descriptors, say nothing about them
        return not isinstance(error, FileNotFoundError)


class SharedRequest:
    """What a worker's supervisor knows about its current request. Shared memory needs no system
    call, and is readable while C code holds the GIL."""

    def __init__(self, directory: str) -> None:
        with open(os.path.join(directory, _REQUEST_FILE), "a+b", buffering=0) as file:
            file.truncate(_SHARED_BYTES)  # an older supervisor has made it shorter
            self._memory = mmap.mmap(file.fileno(), _SHARED_BYTES)
        self._deadline = memoryview(self._memory)[:_DOUBLE_BYTES].cast("d")
        self.clear()

    @property
    def deadline(self) -> float:
        """When the worker counts as hung, by ``time.monotonic()``; infinite if it is idle."""
        return self._deadline[0]

    @deadline.setter
    def deadline(self, deadline: float) -> None:
        self._deadline[0] = deadline

    @property
    def sender(self) -> bytes:
        """The identity of the request's connection, in the length of a kill token."""
        return self._memory[_DOUBLE_BYTES:_UNWIND_AT]

    @sender.setter
    def sender(self, identity: bytes) -> None:
        self._memory[_DOUBLE_BYTES:_UNWIND_AT] = identity[:TOKEN_BYTES].ljust(TOKEN_BYTES, b"\0")

    @property
    def may_unwind(self) -> bool:
        """True if the request cannot run again after ``deadline``."""
        return bool(self._memory[_UNWIND_AT])

    @may_unwind.setter
    def may_unwind(self, may_unwind: bool) -> None:
        self._memory[_UNWIND_AT] = may_unwind

    @property
    def test_result(self) -> str:
        """The name of the supervisor's latest test of the import, a space, and any error."""
        is_whole = self._memory[_TESTED_AT]
        return self._memory[-_RESULT_BYTES:].rstrip(b"\0").decode(errors="ignore") * is_whole

    @test_result.setter
    def test_result(self, text: str) -> None:
        self._memory[_TESTED_AT] = False
        data = text.encode(errors="replace")[:_RESULT_BYTES]
        self._memory[-_RESULT_BYTES:] = data.ljust(_RESULT_BYTES, b"\0")
        self._memory[_TESTED_AT] = True

    def clear(self) -> None:
        """Note that the worker has no request."""
        self.deadline, self.sender = math.inf, b""

    def close(self) -> None:
        self._deadline.release()
        self._memory.close()
