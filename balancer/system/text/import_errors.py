"""The parts of the errors about a handler's import that another process looks for."""

NO_MODULE = "there is no module"
"""Followed by the module's name in quotes. A ``Cluster`` gives other advice if its own program has
imported that module."""


def with_handler(handler: str, error: str) -> str:
    """Return the error with the handler's name in front, unless it begins with that name."""
    prefix = f"{handler}: "
    return prefix + error.removeprefix(prefix)
