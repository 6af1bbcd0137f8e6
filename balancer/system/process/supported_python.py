"""Raise a clear error on Windows, and on a Python version whose private APIs do not work as this
package expects.
"""

import sys
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from typing import Any

_MESSAGE = "failover-cluster does not support Windows: run it in WSL 2 or in a Linux container"
PYTHONS_TESTED = "3.15"


def refuse_windows(*, is_command: bool = False) -> None:
    """Raise ImportError on Windows. For a command, raise SystemExit instead, which prints one line
    and no traceback.

    Call this before importing a module that only Unix has, whose error would be less helpful.
    """
    if sys.platform == "win32":
        is_client_command = sys.argv[:1] == ["-m"] and "balancer.client" in sys.orig_argv
        raise SystemExit(_MESSAGE) if is_command or is_client_command else ImportError(_MESSAGE)


class UnsupportedPython(RuntimeError):
    """A private part of this Python does not work as the product assumes.

    The exception's argument says what is different in this Python. balancer/python-internals.md
    lists the private parts that the product uses.
    """

    def __str__(self) -> str:
        python = f"{sys.implementation.name} {sys.version.split()[0]}"
        return (
            f"failover-cluster does not support this Python ({python}): {self.args[0]}. "
            f"Use Python {PYTHONS_TESTED}, or a newer failover-cluster"
        )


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
