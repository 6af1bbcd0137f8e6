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

# Every process of a cluster imports this package, and few of them need zmq or asyncio.
lazy from balancer.client import AsyncClient, Client
lazy from balancer.client.remote_function import RemoteFunction
lazy from balancer.embedded.cluster import Cluster
lazy from balancer.errors import (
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
lazy from balancer.errors.handler import BadRequest, Decline, Retry
lazy from balancer.executor.errors import CallTimedOut, WorkerDied
lazy from balancer.executor.executor import Executor
lazy from balancer.maps.journal.database import JournalError
lazy from balancer.maps.journal.reader import Journal
lazy from balancer.protocol.values.registry import register_type
lazy from balancer.protocol.wire.reply import Reply, Try
lazy from balancer.worker.current_request import Current, current, replace_worker
lazy from balancer.worker.task import task

# Increase the version for each release: pip does not replace a package by one with the same
# version.
__version__ = "0.75.0"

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
