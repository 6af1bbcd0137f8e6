"""Keep the user's script from running without an environment variable that the program has.

A worker has the environment of its Dask worker, so the script would silently use its default. Only
the script's own reads count, because libraries look for many variables that rightly differ between
machines.
"""

import os
import sys
from collections.abc import Iterator
from contextlib import contextmanager
from hashlib import sha256
from traceback import walk_stack

from balancer.executor.worker_main import warnings
from balancer.system.own_modules import MAIN_NAMES

DIFFERS = (
    "a Dask worker has another value than your program for the environment variable {}, which your "
    "script reads, so calls may behave differently on that worker"
)
LACKS = (
    "your script reads the environment variable {}, which your program has and this machine lacks: "
    "set it for Dask's workers, or read it under the main guard and pass it as an argument"
)


def digests() -> dict[str, bytes]:
    """Return a hash of each variable's value, by name. It is too short to give a secret away."""
    return {name: _digest(value) for name, value in os.environ.items()}


def _digest(value: str) -> bytes:
    return sha256(os.fsencode(value)).digest()[:2]


class _CheckedEnviron(os._Environ[str]):
    """The class of ``os.environ`` in a worker."""

    of_program: dict[str, bytes]
    missed: list[str] | None = None
    """While the script is imported: the program's variables that it has not found."""

    def __getitem__(self, name: str) -> str:
        modules = (frame.f_globals.get("__name__") for frame, _ in walk_stack(sys._getframe(1)))
        readers = (one for one in modules if one not in ("os", "collections.abc"))
        is_checked = name in self.of_program and next(readers, None) in MAIN_NAMES
        try:
            value = super().__getitem__(name)
        except KeyError:
            if is_checked and self.missed is None:
                raise RuntimeError(LACKS.format(name)) from None
            if is_checked and self.missed is not None:
                self.missed.append(name)
            raise
        if is_checked and _digest(value) != self.of_program[name]:
            warnings.add(DIFFERS.format(name))
        return value


def check_reads(of_program: dict[str, bytes]) -> None:
    """From now on, raise RuntimeError if the script reads one of these variables in vain."""
    _CheckedEnviron.of_program = of_program
    os.environ.__class__ = _CheckedEnviron


@contextmanager
def checked_at_end() -> Iterator[None]:
    """Put the check off until the block ends. By then, the script may have given the variable the
    program's value itself, as with ``setdefault``."""
    missed = _CheckedEnviron.missed = []
    try:
        yield
    finally:
        _CheckedEnviron.missed = None
        here, wanted = digests(), _CheckedEnviron.of_program
        if lacking := {name for name in missed if here.get(name) != wanted[name]}:
            raise RuntimeError(LACKS.format(" and ".join(sorted(lacking))))
