"""A fault-tolerant balancer: requests survive the death of the worker that holds them.

Clients import ``Client`` and ``AsyncClient``. ``Cluster`` starts a cluster from Python.
``Executor`` is a process pool, whose calls may fail with ``WorkerDied`` or ``CallTimedOut``.
Handlers import ``Decline`` to say *not mine*, ``Retry`` to say *not now*, ``BadRequest`` to say
*your request is wrong*, and ``current``, which returns the ``Current`` request. ``replace_worker``
asks for a new process. ``task`` marks functions that clients call by their names.
``register_type`` lets objects of a class be sent.
A failed call of a client raises a subclass of ``ClusterError``.
"""

from importlib import import_module
from typing import TYPE_CHECKING, Any

if TYPE_CHECKING:
    from balancer.client import AsyncClient, Client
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
    from balancer.executor.errors import CallTimedOut, WorkerDied
    from balancer.executor.executor import Executor
    from balancer.values.registry import register_type
    from balancer.worker.handler import BadRequest, Current, Decline, Retry, current, replace_worker
    from balancer.worker.task import task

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
    "KeyRefused",
    "NoRoute",
    "Overloaded",
    "Poisoned",
    "Retry",
    "TooLarge",
    "Unavailable",
    "WorkerDied",
    "current",
    "register_type",
    "replace_worker",
    "task",
]
_MODULES = {
    "client": ("AsyncClient", "Client"),
    "embedded.cluster": ("Cluster",),
    "executor.errors": ("CallTimedOut", "WorkerDied"),
    "executor.executor": ("Executor",),
    "values.registry": ("register_type",),
    "worker.handler": ("BadRequest", "Current", "Decline", "Retry", "current", "replace_worker"),
    "worker.task": ("task",),
}
"""The module of each public name. The names that are missing here are in ``errors``."""


def __dir__() -> list[str]:
    """Include the names that are loaded on demand, so that a prompt can complete them."""
    return sorted({*globals(), *__all__})


def __getattr__(name: str) -> Any:
    # On demand: the processes of the cluster import this package and need neither zmq nor asyncio
    # to start.
    if name not in __all__:
        raise AttributeError(f"module {__name__!r} has no attribute {name!r}")
    module = next((module for module, names in _MODULES.items() if name in names), "errors")
    # The next use finds it without this function: ``current`` is called for every request.
    found = globals()[name] = getattr(import_module(f"balancer.{module}"), name)
    return found
