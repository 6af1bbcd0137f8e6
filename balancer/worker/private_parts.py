"""Read an undocumented attribute of the standard library, which the next Python may lack."""

from typing import Any

from balancer.process.supported_systems import UnsupportedPython


def private(owner: object, name: str) -> Any:
    """Return the attribute ``name`` of ``owner``. Raise UnsupportedPython if it has none."""
    try:
        return getattr(owner, name)
    except AttributeError as error:
        raise UnsupportedPython(str(error)) from None
