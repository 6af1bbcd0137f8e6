"""The values of ``dask.annotate`` that were in effect when a call was submitted to an Executor.

This module does not import Dask.
"""

from dataclasses import dataclass
from functools import cached_property
from typing import Any

from balancer.executor.pickles.pickling import plain_loads


@dataclass(frozen=True)
class Annotations:
    """The arguments of ``dask.annotate``. They are kept as a pickle, which can be hashed, and which
    stays the same if the program changes its values while the call waits."""

    pickled: bytes = b""

    @cached_property
    def values(self) -> dict[str, Any]:
        return plain_loads(self.pickled) if self.pickled else {}

    @property
    def priority(self) -> Any:
        return self.values.get("priority", 0)

    @property
    def retries(self) -> Any:
        return self.values.get("retries", 0)

    @cached_property
    def restrictions(self) -> str:
        """A text that names the resources and workers which the call needs; empty if none."""
        return " and ".join(
            f"{kind} ({', '.join(sorted(map(str, names)))})"
            for kind in ("resources", "workers")
            if (names := self.values.get(kind))
        )


NO_ANNOTATIONS = Annotations()
