"""What a pool's workers have told about their functions when they became ready."""

from collections.abc import Mapping
from typing import NamedTuple


class Functions(NamedTuple):
    """The functions of a worker's handler."""

    names: tuple[str, ...] = ()
    """The names of the handler's methods, or else the handler's own name."""
    modules: tuple[str, ...] = ()
    """Where the functions are defined: a module, followed by the class for a method. It is empty
    for a worker of the user's own."""
    reads_routes: bool = False
    """True if the worker gets each request's route, and only the worker knows which it serves."""
    retries: Mapping[str, int] | None = None
    """The ``@task(retries=…)`` of the functions, by method name."""

    def include(self, name: str, module: str) -> bool:
        """Return True if the function of this name and module is one of these. One file can have
        several names, such as ``jobs`` and ``shop.jobs``, so one name may end with the other."""
        asked, known = f".{module}", [f".{one}" for one in self.modules]
        return name in self.names and any(
            one.endswith(asked) or asked.endswith(one) for one in known
        )

    def have_namesake(self, name: str, module: str) -> bool:
        """Return True if one of these has that function's name, but is defined elsewhere."""
        return name in self.names and bool(self.modules) and not self.include(name, module)
