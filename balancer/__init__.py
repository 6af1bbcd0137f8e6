"""A fault-tolerant balancer: requests survive the death of the worker that is running them.

A *cluster* runs your function, the *handler*, in several worker processes. Clients send their
requests to the cluster's *balancer*, which passes each request to a worker.

- ``Client`` and ``AsyncClient`` call a cluster. ``Cluster`` starts a cluster from Python.
- A client's ``send`` returns a ``Reply``, which has a ``Try`` for each failed attempt. A client's
  ``function`` returns a ``RemoteFunction``.
- A failed call of a client raises a ``ClusterError``, usually one of its subclasses.
- A handler raises ``Decline`` to leave a request to another worker, ``Retry`` to have the request
  run again later, and ``BadRequest`` to tell the client that the request is wrong.
- In a handler, ``current`` returns the ``Current`` request, and ``replace_worker`` asks for a new
  process in place of the handler's worker.
- ``task`` marks functions that clients call by their names.
- ``register_type`` lets objects of your own class be sent.
- ``Executor`` is a process pool, whose calls may fail with ``WorkerDied`` or ``CallTimedOut``.
- ``Journal`` reads the file in which a ``map`` has kept its results, or raises ``JournalError``.
"""

from importlib import import_module
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from balancer.client import AsyncClient, Client
    from balancer.client.remote_function import RemoteFunction
    from balancer.embedded.cluster import Cluster
    from balancer.errors import (
        ClusterError,
        ClusterFailed,
        DeadlineExceeded,
        Duplicate,
        HandlerError,
        KeyRefused,
        NoRoute,
        Overloaded,
        Poisoned,
        TooLarge,
        Unavailable,
    )
    from balancer.errors.handler import BadRequest, Decline, Retry
    from balancer.executor.errors import CallTimedOut, WorkerDied
    from balancer.executor.executor import Executor
    from balancer.maps.journal import Journal, JournalError
    from balancer.protocol.values.registry import register_type
    from balancer.protocol.wire.reply import Reply, Try
    from balancer.worker.current_request import Current, current, replace_worker
    from balancer.worker.task import task

# Increase the version for each release: pip does not replace a package by one with the same
# version.
__version__ = "0.69.0"

__all__ = [
    "AsyncClient",
    "BadRequest",
    "CallTimedOut",
    "Client",
    "Cluster",
    "ClusterError",
    "ClusterFailed",
    "Current",
    "DeadlineExceeded",
    "Decline",
    "Duplicate",
    "Executor",
    "HandlerError",
    "Journal",
    "JournalError",
    "KeyRefused",
    "NoRoute",
    "Overloaded",
    "Poisoned",
    "RemoteFunction",
    "Reply",
    "Retry",
    "TooLarge",
    "Try",
    "Unavailable",
    "WorkerDied",
    "current",
    "register_type",
    "replace_worker",
    "task",
]
_MODULES = {
    "client": ("AsyncClient", "Client"),
    "client.remote_function": ("RemoteFunction",),
    "embedded.cluster": ("Cluster",),
    "errors.handler": ("BadRequest", "Decline", "Retry"),
    "executor.errors": ("CallTimedOut", "WorkerDied"),
    "executor.executor": ("Executor",),
    "maps.journal": ("Journal", "JournalError"),
    "protocol.values.registry": ("register_type",),
    "protocol.wire.reply": ("Reply", "Try"),
    "worker.current_request": ("Current", "current", "replace_worker"),
    "worker.task": ("task",),
}
"""The public names of each module, for importing them on demand. A public name that is not listed
here comes from ``balancer.errors``."""


def __dir__() -> list[str]:
    """Return the package's names, including those that are not imported yet, so that an interactive
    prompt can complete them."""
    return sorted({*globals(), *__all__})


def __getattr__(name: str) -> Any:
    # The public names are imported on first use. Every process of a cluster imports this package,
    # and would start more slowly if that also loaded zmq and asyncio.
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    module = next((module for module, names in _MODULES.items() if name in names), "errors")
    # Store the object in the module, so that later uses skip this function. That matters for
    # ``current``, which a handler may look up for every request.
    found = globals()[name] = getattr(import_module(f"balancer.{module}"), name)
    return found
