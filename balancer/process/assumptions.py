"""Check what the product assumes about a private or undocumented part of Python."""

from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

from balancer.process.supported_systems import UnsupportedPython


@contextmanager
def assumption(difference: str) -> Iterator[Callable[[object], None]]:
    """Guard a block of code that tests an assumption about Python's private parts.

    Raise ``UnsupportedPython(difference)`` if the block fails as it would with a missing name or a
    changed signature. The block gets a ``check`` function, which raises the same error when it is
    called with a false value.
    """

    def check(holds: object) -> None:
        if not holds:
            raise UnsupportedPython(difference)

    try:
        yield check
    except (ImportError, AttributeError, LookupError, TypeError, ValueError) as error:
        raise UnsupportedPython(difference) from error


def private(owner: object, name: str) -> Any:
    """Return an undocumented attribute of ``owner``. Raise UnsupportedPython if it has none."""
    try:
        return getattr(owner, name)
    except AttributeError as error:
        raise UnsupportedPython(str(error)) from None
